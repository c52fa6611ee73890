using System.Buffers;
using System.ComponentModel;
using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Children;

/// <summary>
/// A file in memory that a message can hand to a child. Pages that nobody has written take no memory, and a container's small /dev/shm doesn't limit
/// it. It can grow but never shrink, so a child can't make this process crash.
/// </summary>
public sealed partial class SharedFile : IShareable<SharedFile>
{
    private const int PieceBytes = 1 << 20;

    // Constants of Linux.
    private const int CloseOnExecute = 1,
        AllowSealing = 2,
        Duplicate = 1030,
        AddSeals = 1033,
        SealShrinking = 2,
        ReadAndWrite = 3,
        MapShared = 1;

    /// <summary>Creates a file of zeros.</summary>
    public SharedFile(long bytes = 0)
        : this(Require(CreateFile("divco", CloseOnExecute | AllowSealing)))
    {
        RandomAccess.SetLength(Handle, bytes);
        _ = Control(Handle, AddSeals, SealShrinking);
    }

    /// <summary>Takes over a file that this class has created, perhaps in another process.</summary>
    public SharedFile(SafeFileHandle handle) => Handle = handle;

    public SafeFileHandle Handle { get; }

    public bool IsDisposed => Handle.IsClosed;

    public long Length => RandomAccess.GetLength(Handle);

    /// <summary>Creates a file with the next bytes of a stream.</summary>
    /// <exception cref="InvalidDataException">The stream ends before.</exception>
    public static SharedFile CopyFrom(Stream source, long bytes)
    {
        var file = new SharedFile();
        try
        {
            var buffer = new byte[Math.Min(bytes, PieceBytes)];
            for (long offset = 0; offset < bytes; )
            {
                var count = source.Read(buffer, 0, (int)Math.Min(buffer.Length, bytes - offset));
                if (count == 0)
                {
                    throw new InvalidDataException($"ended after {offset} of {bytes} bytes");
                }

                file.Write(offset, buffer.AsSpan(0, count));
                offset += count;
            }

            return file;
        }
        catch
        {
            file.Dispose();
            throw;
        }
    }

    /// <inheritdoc/>
    public SharedFile Share() => new(Require(Control(Handle, Duplicate, 0)));

    public void Write(long offset, ReadOnlySpan<byte> bytes) => RandomAccess.Write(Handle, bytes, offset);

    /// <exception cref="InvalidDataException">The file ends before.</exception>
    public void Read(long offset, Span<byte> bytes)
    {
        while (!bytes.IsEmpty)
        {
            var count = RandomAccess.Read(Handle, bytes, offset);
            bytes = count > 0 ? bytes[count..] : throw new InvalidDataException($"ends at byte {offset}");
            offset += count;
        }
    }

    /// <summary>Returns a range in pieces, each valid until the next one is taken.</summary>
    /// <inheritdoc cref="Read" path="/exception"/>
    public IEnumerable<ReadOnlyMemory<byte>> ReadPieces(long offset, long bytes)
    {
        var buffer = new byte[Math.Min(bytes, PieceBytes)];
        for (long done = 0; done < bytes; done += buffer.Length)
        {
            var piece = buffer.AsMemory(0, (int)Math.Min(buffer.Length, bytes - done));
            Read(offset + done, piece.Span);
            yield return piece;
        }
    }

    /// <summary>Returns a stream that reads the file from its start.</summary>
    public Stream OpenRead() => new FileStream(Share().Handle, FileAccess.Read) { Position = 0 };

    /// <summary>Maps a range of numbers into this process until the result is disposed.</summary>
    /// <param name="offset">In bytes: a multiple of the size of a page.</param>
    public IMemoryOwner<float> Map(long offset, int length)
    {
        var address = MapFile(0, (nuint)length * sizeof(float), ReadAndWrite, MapShared, Handle, offset);
        return address == -1 ? throw new Win32Exception(Marshal.GetLastPInvokeError()) : new Mapping(address, length);
    }

    public void Dispose() => Handle.Dispose();

    private static SafeFileHandle Require(int file) =>
        file < 0 ? throw new Win32Exception(Marshal.GetLastPInvokeError()) : new(file, ownsHandle: true);

    [LibraryImport(
        "libc",
        EntryPoint = "memfd_create",
        SetLastError = true,
        StringMarshalling = StringMarshalling.Utf8
    )]
    private static partial int CreateFile(string name, int flags);

    [LibraryImport("libc", EntryPoint = "fcntl", SetLastError = true)]
    private static partial int Control(SafeFileHandle file, int command, int argument);

    [LibraryImport("libc", EntryPoint = "mmap", SetLastError = true)]
    private static partial nint MapFile(nint at, nuint bytes, int access, int flags, SafeFileHandle file, long offset);

    [LibraryImport("libc", EntryPoint = "munmap")]
    private static partial int Unmap(nint address, nuint bytes);

    private sealed unsafe class Mapping(nint address, int length) : MemoryManager<float>
    {
        public override Span<float> GetSpan() => new((void*)address, length);

        public override MemoryHandle Pin(int elementIndex = 0) => new((float*)address + elementIndex);

        public override void Unpin() { }

        protected override void Dispose(bool disposing) => _ = Unmap(address, (nuint)length * sizeof(float));
    }
}
