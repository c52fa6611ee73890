using System.Runtime.InteropServices;
using DivCo.Formats;

namespace DivCo.Engine.Checkpoints;

/// <summary>File operations that flush their results to disk before they return, so the results survive a power failure.</summary>
public static partial class DurableFiles
{
    /// <summary>From 85,000 bytes on, each buffer would bring a full garbage collection nearer. Large reads and writes bypass the buffer anyway.</summary>
    internal const int BufferBytes = 1 << 16;

    private const int WritebackBytes = 8 << 20;
    private const uint StartWriteback = 2; // SYNC_FILE_RANGE_WRITE

    /// <summary>Creates a file, writes it through <paramref name="write"/> and flushes it to disk. Returns its size and hash.</summary>
    public static CheckpointFile Write(string path, Action<Stream> write)
    {
        using FileStream file = Create(path, FileOptions.None);
        long waiting = 0;
        using var hashing = new HashingStream(file, bytes =>
        {
            // Let the disk work while the rest is hashed. That nearly halves the time. Errors show in the flush below.
            waiting += bytes;
            if (waiting >= WritebackBytes)
            {
                waiting = 0;
                _ = SynchroniseRange(file.SafeFileHandle, offset: 0, length: 0, StartWriteback);
            }
        });
        write(hashing);
        file.Flush(flushToDisk: true);
        return new CheckpointFile(hashing.Sha256, file.Length);
    }

    /// <inheritdoc cref="Write(string, Action{Stream})"/>
    public static CheckpointFile Write(string path, ReadOnlyMemory<byte> bytes) =>
        Write(path, file => file.Write(bytes.Span));

    /// <summary>Creates a file that must not exist yet. It stays locked while it's open.</summary>
    public static FileStream Create(string path, FileOptions options) =>
        new(path, FileMode.CreateNew, FileAccess.Write, FileShare.None, BufferBytes, options);

    /// <summary>Creates a hard link to a file that never changes. Copies the file if hard links aren't possible.</summary>
    /// <returns>False if the file is missing.</returns>
    /// <exception cref="IOException">There is no space for a copy.</exception>
    public static bool TryLink(string path, string name)
    {
        try
        {
            if (!TryHardLink(path, name))
            {
                using FileStream file = File.OpenRead(path);
                Write(name, file.CopyTo);
            }

            return true;
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            return false;
        }
    }

    /// <summary>Gives an upload a second name, or else a private copy, instead of a missing or damaged one. Does nothing if the upload is missing.</summary>
    public static void ReplaceWithLink(string upload, string name)
    {
        var folder = Path.GetDirectoryName(name)!;
        DurableFolder.Create(folder);
        if (!TryHardLink(upload, name) && File.Exists(upload))
        {
            using var file = File.OpenRead(upload);
            AtomicFile.Write(name, file.CopyTo, AtomicFile.Private);
        }

        DurableFolder.Flush(folder);
    }

    private static bool TryHardLink(string path, string name)
    {
        try
        {
            _ = File.CreateHardLink(name, path);
            return true;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return false;
        }
    }

    [LibraryImport("libc", EntryPoint = "sync_file_range")]
    private static partial int SynchroniseRange(SafeHandle file, long offset, long length, uint flags);
}
