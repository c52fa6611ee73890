using DivCo.Formats;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Images.Packs;

/// <summary>
/// Writer of a pack in the cache. If a write fails, it frees the disk space and collects only the index, which training needs in any case. Nothing
/// is flushed to the disk, because a sample that a power failure loses no longer matches its checksum.
/// </summary>
internal sealed class PackWriter : IDisposable
{
    private readonly List<PackRow> _rows = [];
    private readonly List<SafeFileHandle> _earlier = [];
    private FileStream? _file;
    private long _end;

    /// <param name="oldPack">The source's previous pack, which may be missing or damaged. Null if there was none.</param>
    /// <param name="fault">Why nothing can be written. Null to try.</param>
    public PackWriter(CacheFiles files, string? oldPack, string? fault)
    {
        Files = files;
        Fault = fault;
        Try(() => _file = new(files.Unfinished, FileMode.OpenOrCreate, FileAccess.Write, FileShare.ReadWrite, 1 << 16));
        foreach (var path in new[] { files.Unfinished, oldPack }.OfType<string>())
        {
            CacheFolder.Try(() => _earlier.Add(File.OpenHandle(path, share: FileShare.ReadWrite)));
        }
    }

    public CacheFiles Files { get; }

    /// <summary>Why the pack can't be written. Null while all writes succeed.</summary>
    public string? Fault { get; private set; }

    /// <summary>Writes to the cache, unless an earlier write has failed.</summary>
    public void Try(Action write)
    {
        if (Fault is null && (Fault = CacheFolder.Try(write)) is not null)
        {
            Dispose();
            CacheFolder.Delete(Files.Unfinished);
        }
    }

    /// <summary>Reads a sample from an interrupted pack or from the previous one. Null if neither has it. Several threads may call it at once.</summary>
    public byte[]? Recover(PackRow row, int length)
    {
        var sample = new byte[length];
        return _earlier.Exists(file =>
            CacheFolder.Try(() => RandomAccess.Read(file, sample, row.Offset)) is null && row.Matches(sample)
        )
            ? sample
            : null;
    }

    /// <summary>Adds a sample, and returns its row with offset and label.</summary>
    public PackRow Append(PackRow row, int label, byte[] sample)
    {
        Try(() => _file!.Write(sample));
        _rows.Add(row with { Offset = _end, Label = label });
        _end += sample.Length;
        return _rows[^1];
    }

    /// <summary>Writes the index and closes the file.</summary>
    public PackIndex Finish(PackDescription description)
    {
        var index = PackIndex.Create([.. _rows], description);
        Try(() =>
        {
            index.Write(_file!);
            _file!.SetLength(_file.Position);
            _file.Dispose();
        });
        return index;
    }

    public void Dispose()
    {
        CacheFolder.Try(() => _file?.Dispose());
        _earlier.ForEach(file => file.Dispose());
        _earlier.Clear();
    }
}
