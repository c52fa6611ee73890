using System.Diagnostics.CodeAnalysis;
using System.IO.MemoryMappedFiles;
using System.Runtime.InteropServices;

namespace DivCo.Images.Packs;

/// <summary>A pack, mapped into memory. All processes of a machine share its pages. Thread-safe.</summary>
[SuppressMessage("Design", "CA1001", Justification = "Trials share a pack. Finalizers unmap it after the last one.")]
internal sealed partial class Pack
{
    public const string Ending = ".pack";

    // Values of madvise(2) and errno.
    private const int WillNeed = 3,
        PopulateRead = 22,
        InvalidArgument = 22;

    private readonly FileStream _file;
    private readonly MemoryMappedViewAccessor _view;

    /// <inheritdoc cref="PackIndex.Read"/>
    /// <exception cref="IOException">The file can't be read.</exception>
    public Pack(string path)
    {
        _file = new FileStream(path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite, bufferSize: 0);
        try
        {
            Index = PackIndex.Read(_file);
            const MemoryMappedFileAccess Access = MemoryMappedFileAccess.Read;
            using var map = MemoryMappedFile.CreateFromFile(_file, null, 0, Access, HandleInheritability.None, true);
            _view = map.CreateViewAccessor(0, 0, Access);
        }
        catch
        {
            _file.Dispose();
            throw;
        }
    }

    public string Path => _file.Name;

    public PackIndex Index { get; }

    /// <summary>Copies a sample. Returns false if the file no longer has it, or has other bytes.</summary>
    public unsafe bool TryRead(PackRow row, Span<byte> sample)
    {
        // Touching a page that was cut off, or that the disk can't deliver, would end the process with SIGBUS. madvise loads the pages, and returns
        // an error instead. Before Linux 5.14 it can't do that, and only the file's length is checked.
        var view = _view.SafeMemoryMappedViewHandle;
        var inPage = row.Offset % Environment.SystemPageSize;
        var page = view.DangerousGetHandle() + (nint)(row.Offset - inPage);
        var length = (nint)inPage + sample.Length;
        _ = Advise(page, length, WillNeed); // one request to the disk, for exactly these pages
        var isLoaded =
            Advise(page, length, PopulateRead) == 0
            || (Marshal.GetLastPInvokeError() == InvalidArgument && row.Offset + sample.Length <= _file.Length);
        if (isLoaded)
        {
            new ReadOnlySpan<byte>((byte*)page + inPage, sample.Length).CopyTo(sample);
            GC.KeepAlive(view);
        }

        return isLoaded && row.Matches(sample); // checks the copy, which nobody else can change
    }

    /// <summary>Writes a sample that was damaged back into its place.</summary>
    public void Repair(PackRow row, byte[] sample)
    {
        using var file = File.OpenHandle(Path, FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
        RandomAccess.Write(file, sample, row.Offset);
    }

    [LibraryImport("libc", EntryPoint = "madvise", SetLastError = true)]
    private static partial int Advise(nint address, nint length, int advice);
}
