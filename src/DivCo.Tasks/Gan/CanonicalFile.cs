using System.Runtime.InteropServices;
using DivCo.Engine.Checkpoints;
using DivCo.Platform;
using DivCo.Tasks.Torch;
using Entry = DivCo.Engine.Checkpoints.SafetensorsHeader.Entry;

namespace DivCo.Tasks.Gan;

/// <summary>Tensors of any device as a safetensors file. They are converted in pieces, so writing or reading the file needs no second copy.</summary>
internal sealed class CanonicalFile
{
    private readonly SortedDictionary<string, Place> _places = new(StringComparer.Ordinal);
    private readonly byte[] _header;

    /// <param name="groups">The tensors, in groups. Each group has a suffix that is added to the names of its tensors, such as <c>.average</c>.</param>
    public CanonicalFile(IEnumerable<(FlatTensors Tensors, string Suffix)> groups)
    {
        foreach (var (tensors, suffix) in groups)
        {
            foreach (var (tensor, offset) in tensors.Layout.Tensors.Zip(tensors.Layout.Offsets))
            {
                var entry = new Entry(tensor.Name + suffix, tensor.Shape);
                _places.Add(entry.Name, new Place(entry, tensors, offset));
            }
        }

        _header = Safetensors.EncodeHeader(_places.Values.Select(place => place.Entry));
        Bytes = _header.Length + _places.Values.Sum(place => place.Entry.Bytes);
    }

    /// <summary>Creates the file of tensors whose names have no suffix.</summary>
    public CanonicalFile(IEnumerable<FlatTensors> groups)
        : this(groups.Select(tensors => (tensors, ""))) { }

    /// <summary>Length of the file in bytes.</summary>
    public long Bytes { get; }

    /// <summary>Writes the file. The tensors must not change during the call.</summary>
    public void Write(Stream destination)
    {
        foreach (var piece in Encode())
        {
            destination.Write(piece.Span);
        }
    }

    /// <summary>Returns the file in pieces, each valid until the next one is taken. The tensors must not change meanwhile.</summary>
    public IEnumerable<ReadOnlyMemory<byte>> Encode()
    {
        yield return _header;
        var buffer = new byte[FindLongestPiece() * sizeof(float)];
        foreach (var (entry, tensors, offset) in _places.Values)
        {
            foreach (var (start, length) in Pieces.Of(entry.Length))
            {
                tensors.Read(offset + start, MemoryMarshal.Cast<byte, float>(buffer.AsSpan())[..length]);
                yield return buffer.AsMemory(0, length * sizeof(float));
            }
        }
    }

    /// <summary>Reads a file into the tensors. The caller must verify the file's hash before it uses them.</summary>
    /// <param name="bytes">Length of the file.</param>
    /// <param name="averaged">True to fill each tensor with its running average, if the file has one.</param>
    /// <exception cref="InvalidDataException">The file is invalid, or has other tensors.</exception>
    public void Read(Stream source, long bytes, bool averaged = false)
    {
        // An average follows its tensor in the file, so it overwrites the tensor.
        var stored = Safetensors.ReadHeader(source, bytes);
        var buffer = new float[FindLongestPiece()];
        foreach (var (entry, tensors, offset) in Match(averaged ? [.. stored.Select(WithoutAverageSuffix)] : stored))
        {
            foreach (var (start, length) in Pieces.Of(entry.Length))
            {
                Safetensors.ReadValues(source, buffer.AsSpan(0, length));
                tensors.Write(offset + start, buffer.AsSpan(0, length));
            }
        }
    }

    /// <summary>Reads a checkpoint's file into the tensors, and verifies its hash in the same pass. After any exception, the tensors must not be used.</summary>
    /// <param name="averaged">True to fill each tensor with its running average, if the file has one.</param>
    public void Load(string folder, string name, CheckpointManifest manifest, bool averaged = false)
    {
        try
        {
            CheckpointReader.ReadFile(folder, name, manifest, (file, length) =>
            {
                Read(file, length, averaged);
                return true;
            });
        }
        catch (CheckpointException e) when (e.InnerException is InvalidDataException)
        {
            // If the file is intact, it belongs to other networks.
            CheckpointReader.VerifyFile(folder, name, manifest);
            throw new CheckpointException(CheckpointFault.Foreign, e.File, e.Reason, e);
        }
    }

    /// <summary>Copies the values of records into the tensors.</summary>
    /// <exception cref="InvalidDataException">The records describe other tensors. Nothing was changed.</exception>
    public void Assign(IReadOnlyList<TensorRecord> records)
    {
        var places = Match([.. records.Select(record => new Entry(record.Name, record.Shape))]);
        foreach (var (place, record) in places.Zip(records))
        {
            place.Tensors.Write(place.Offset, record.Values.Span);
        }
    }

    private int FindLongestPiece() =>
        _places.Values.Select(place => Math.Min(place.Entry.Length, Pieces.Length)).DefaultIfEmpty().Max();

    private Entry WithoutAverageSuffix(Entry entry) =>
        !_places.ContainsKey(entry.Name)
        && entry.Name.EndsWith(TrainingSnapshot.AverageSuffix, StringComparison.Ordinal)
            ? entry with
            {
                Name = entry.Name[..^TrainingSnapshot.AverageSuffix.Length],
            }
            : entry;

    /// <summary>Returns the place of each stored tensor.</summary>
    private List<Place> Match(IReadOnlyList<Entry> stored)
    {
        var byName = stored.ToLookup(entry => entry.Name);
        foreach (var (name, shape, _) in _places.Values.Select(place => place.Entry))
        {
            if (!byName.Contains(name) || byName[name].Any(entry => !entry.Shape.SequenceEqual(shape)))
            {
                var found = byName.Contains(name)
                    ? $"shape [{string.Join(", ", byName[name].Last().Shape)}]"
                    : "no such tensor";
                throw new InvalidDataException(
                    $"{name}: the saved state has {found}; the trial needs shape [{string.Join(", ", shape)}]."
                );
            }
        }

        return
        [
            .. stored.Select(entry =>
                _places.GetValueOrDefault(entry.Name)
                ?? throw new InvalidDataException(
                    $"{entry.Name}: the saved state has this tensor, but the trial does not."
                )
            ),
        ];
    }

    private sealed record Place(Entry Entry, FlatTensors Tensors, int Offset);
}
