using System.IO.Compression;
using System.Text.Json;
using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Rules;
using DivCo.Training.Torch;
using static DivCo.Training.Tasks.Exported.ExportedNetworkException;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Exported;

/// <summary>
/// A network saved by <c>torch.export.save</c>: its graph as JSON, and its tensors. The file isn't trusted: this class never reads pickled data, and
/// it compares sizes with the data in the file before it allocates memory. The values of tensors stay in the file until they are needed.
/// </summary>
internal sealed class ExportedArchive
{
    /// <summary>Maximum size in bytes of the file, and of everything unpacked from it.</summary>
    private const long MaxBytes = NetworkFields.MaxFileBytes;

    /// <summary>Maximum size in bytes of everything but trained parameters. Checkpoints keep this part in memory, and store a copy of it.</summary>
    private const long MaxUntrainedBytes = 1L << 30;

    private const long MaxJsonBytes = 64L << 20;
    private const int Schema = 8;
    private const string RolesEntry = "extra/divco.json";
    private const string Remedy =
        "save the network with torch.export.save of PyTorch 2.10 or newer, as docs/networks.md shows";

    private readonly Dictionary<string, ZipArchiveEntry> _entries;
    private readonly Func<Stream> _open;
    private long _unread = MaxBytes;

    private ExportedArchive(ZipArchive zip, Func<Stream> open)
    {
        _open = open;
        if (zip.Entries.Sum(entry => Math.Min(entry.Length, MaxBytes + 1)) > MaxBytes)
        {
            throw new ExportedNetworkException($"it unpacks to more than the allowed {MaxBytes >> 20} MiB");
        }

        // All entries are in one folder, which is named after the original file.
        _entries = zip
            .Entries.GroupBy(entry => entry.FullName[(entry.FullName.IndexOf('/', StringComparison.Ordinal) + 1)..])
            .ToDictionary(group => group.Key, group => group.First());
        var model = _entries
            .Keys.Where(name =>
                name.StartsWith("models/", StringComparison.Ordinal) && name.EndsWith(".json", StringComparison.Ordinal)
            )
            .ToArray();
        if (model.Length != 1)
        {
            const string OldProgram = "serialized_exported_program.json";
            var isPickle = _entries.Keys.Any(name => name.EndsWith("data.pkl", StringComparison.Ordinal));
            var isOld = _entries.ContainsKey(OldProgram) || zip.Entries.Any(entry => entry.FullName == OldProgram);
            throw new ExportedNetworkException(
                model.Length switch
                {
                    > 1 => $"it holds {model.Length} networks; save each to a separate file",
                    _ when isPickle =>
                        $"it was written by torch.save or torch.jit.save, not by torch.export.save; {Remedy}",
                    _ when isOld => $"it was exported by an older version of PyTorch; {Remedy}",
                    _ => $"it is a ZIP archive without an exported network; {Remedy}",
                }
            );
        }

        Program = Json<ExportedProgram>(model[0]);
        if (Program.SchemaVersion.Major != Schema)
        {
            throw new ExportedNetworkException(
                $"it uses version {Program.SchemaVersion.Major} of PyTorch's export schema, but this release reads version {Schema}; {Remedy}"
            );
        }

        Roles = _entries.ContainsKey(RolesEntry) ? Json<ExportedRoles>(RolesEntry) : new();
        var name = Path.GetFileNameWithoutExtension(model[0]);
        Tensors = Read($"data/weights/{name}_weights_config.json", "data/weights/");
        Constants = Read($"data/constants/{name}_constants_config.json", "data/constants/");
        var trained = ParameterFiles;
        var untrained = zip.Entries.Where(entry => !trained.Contains(entry.Name)).Sum(entry => entry.Length);
        if (untrained > MaxUntrainedBytes)
        {
            throw new ExportedNetworkException(
                $"it has {untrained >> 20} MiB besides its trained parameters, but at most {MaxUntrainedBytes >> 20} MiB are allowed; use fewer buffers, constants and frozen parameters"
            );
        }
    }

    public ExportedProgram Program { get; }

    public ExportedRoles Roles { get; }

    /// <summary>Parameters and buffers by their names in the module.</summary>
    public IReadOnlyDictionary<string, ExportedTensor> Tensors { get; }

    /// <summary>Tensors that the module holds as plain attributes, neither parameters nor buffers.</summary>
    public IReadOnlyDictionary<string, ExportedTensor> Constants { get; }

    /// <summary>Names of the files with the values of trained parameters. Checkpoints store a copy of the archive without these values.</summary>
    public IReadOnlySet<string> ParameterFiles =>
        Tensors.Values.Where(tensor => tensor.IsTrained).Select(tensor => tensor.Location.Split(' ')[0]).ToHashSet();

    /// <summary>Reads an archive.</summary>
    /// <exception cref="ExportedNetworkException">The file can't be read. The message says why and what to do.</exception>
    /// <exception cref="StoredFileException">The file is a stored one, and is missing or damaged. Reading its tensors can throw this too.</exception>
    public static ExportedArchive Read(string path) => Read(() => StoredFile.OpenRead(path));

    /// <inheritdoc cref="Read(string)"/>
    /// <param name="open">Opens the file. It's called again whenever the values of a tensor are needed.</param>
    public static ExportedArchive Read(Func<Stream> open)
    {
        using var file = open();
        if (file.Length > MaxBytes)
        {
            throw new ExportedNetworkException(
                $"its size is {file.Length >> 20} MiB, but at most {MaxBytes >> 20} MiB are allowed"
            );
        }

        try
        {
            using var zip = new ZipArchive(file, ZipArchiveMode.Read, leaveOpen: true);
            return new ExportedArchive(zip, open);
        }
        catch (InvalidDataException e)
        {
            throw new ExportedNetworkException(
                $"it isn't a ZIP archive, or it's damaged ({e.Message.TrimEnd('.')}); {Remedy}",
                e
            );
        }
    }

    private Dictionary<string, ExportedTensor> Read(string index, string folder) =>
        _entries.ContainsKey(index)
            ? Json<TensorIndex>(index)
                .Config.ToDictionary(stored => stored.Key, stored => Read(stored.Key, stored.Value, folder))
            : [];

    private ExportedTensor Read(string name, StoredTensor stored, string folder)
    {
        if (stored.UsePickle)
        {
            throw new ExportedNetworkException(
                $"its tensor {Quote(name)} is stored as a Python object, which is never read, for security reasons; make it a plain tensor"
            );
        }

        var shape = Fixed(stored.TensorMeta.Sizes, name);
        var strides = Fixed(stored.TensorMeta.Strides, name);
        var offset = Fixed([stored.TensorMeta.StorageOffset], name)[0];
        var (type, bytes) = TypeOf(stored.TensorMeta.Dtype, name);
        if (!_entries.TryGetValue(folder + stored.PathName, out var storage))
        {
            throw new ExportedNetworkException($"it is incomplete: the values of {Quote(name)} are missing; {Remedy}");
        }

        // Count the elements from the last axis to the first, and stop before the product can overflow.
        var elements = 1L;
        for (var axis = shape.Length - 1; axis >= 0 && elements <= storage.Length; axis--)
        {
            if (axis >= strides.Length || (strides[axis] != elements && shape[axis] != 1))
            {
                throw new ExportedNetworkException(
                    $"its tensor {Quote(name)} isn't contiguous in memory; replace it with tensor.contiguous() before the export"
                );
            }

            elements = shape[axis] > storage.Length ? long.MaxValue : elements * shape[axis];
        }

        if (
            elements == 0
            || elements > storage.Length
            || offset > storage.Length
            || (offset + elements) * bytes > storage.Length
        )
        {
            throw new ExportedNetworkException(
                $"its tensor {Quote(name)} should have the shape [{string.Join(", ", shape)}], but its file has {storage.Length} bytes; {Remedy}"
            );
        }

        Count(storage, MaxBytes);
        storage.Open().Dispose(); // throws now if the entry's header is damaged
        var pieces = ReadPieces(_open, storage.FullName, offset * bytes, elements * bytes);
        return new ExportedTensor(type, shape, pieces, stored.TensorMeta.RequiresGrad, $"{stored.PathName} {offset}");
    }

    /// <summary>Reads a part of an entry. Each enumeration opens the file again, and each piece overwrites the previous one.</summary>
    private static IEnumerable<ReadOnlyMemory<byte>> ReadPieces(
        Func<Stream> open,
        string name,
        long skipped,
        long length
    )
    {
        using var zip = new ZipArchive(open());
        using var stream = zip.GetEntry(name)?.Open() ?? Stream.Null;
        var buffer = new byte[Math.Min(skipped + length, Pieces.Length * sizeof(float))];
        for (var position = -skipped; position < length; )
        {
            var piece = buffer.AsMemory(0, (int)Math.Min(buffer.Length, position < 0 ? -position : length - position));
            Fill(piece.Span, stream, name);
            position += piece.Length;
            if (position > 0)
            {
                yield return piece;
            }
        }
    }

    /// <summary>
    /// Returns the element type for its number in the schema, which is libtorch's number plus 1. Only types of parameters and counters are allowed.
    /// </summary>
    private static (ScalarType Type, int Bytes) TypeOf(int number, string name) =>
        (ScalarType)(number - 1) switch
        {
            ScalarType.Float32 => (ScalarType.Float32, sizeof(float)),
            ScalarType.Int64 => (ScalarType.Int64, sizeof(long)),
            ScalarType.Int32 => (ScalarType.Int32, sizeof(int)),
            ScalarType.Byte => (ScalarType.Byte, sizeof(byte)),
            ScalarType.Bool => (ScalarType.Bool, sizeof(bool)),
            var other => throw new ExportedNetworkException(
                $"its tensor {Quote(name)} has the unsupported type {other}; use float32 (module.float()), or int64 for counters"
            ),
        };

    private static long[] Fixed(IReadOnlyList<SymbolicInt> sizes, string name) =>
        [
            .. sizes.Select(size =>
                size.AsInt is { } value and >= 0
                    ? value
                    : throw new ExportedNetworkException($"its tensor {Quote(name)} has no fixed shape; {Remedy}")
            ),
        ];

    private static void Fill(Span<byte> bytes, Stream entry, string name)
    {
        try
        {
            entry.ReadExactly(bytes);
        }
        catch (Exception e) when (e is EndOfStreamException or InvalidDataException)
        {
            throw new ExportedNetworkException($"it is incomplete: {Quote(name)} ends early; {Remedy}", e);
        }
    }

    private T Json<T>(string name)
    {
        var entry = _entries[name];
        Count(entry, MaxJsonBytes);
        var bytes = new byte[entry.Length];
        using var stream = entry.Open();
        Fill(bytes, stream, entry.FullName);
        return ParseJson<T>(bytes, name);
    }

    private static T ParseJson<T>(byte[] bytes, string name)
    {
        try
        {
            return UntrustedJson.Parse<T>(bytes, ExportedProgram.Json);
        }
        catch (InvalidDataException e)
        {
            var place = (e.InnerException as JsonException)?.Path ?? "the beginning";
            throw new ExportedNetworkException(
                $"its description of the network is invalid (in {Quote(name)} at {Quote(place)}); {Remedy}",
                e
            );
        }
    }

    /// <summary>Counts an entry against the limits. Many tensors can share one entry, so it counts each time.</summary>
    private void Count(ZipArchiveEntry entry, long limit)
    {
        _unread -= entry.Length;
        if (entry.Length > limit || _unread < 0)
        {
            throw new ExportedNetworkException(
                $"it unpacks to more than the allowed {limit >> 20} MiB at {Quote(entry.FullName)}"
            );
        }
    }
}
