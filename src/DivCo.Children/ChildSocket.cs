using System.Net.Sockets;
using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Children;

/// <summary>The Unix socket to a child. It carries lines of text, and open files.</summary>
public sealed partial class ChildSocket(Socket socket) : IDisposable
{
    private const int MaxLineBytes = 64 << 20;
    private const int MaxFiles = 16;

    // Constants of Linux.
    private const int SocketLevel = 1,
        Rights = 1,
        UnixFamily = 1,
        StreamType = 1,
        CloseOnExec = 0x80000,
        ReceiveCloseOnExec = 0x40000000,
        NoSignal = 0x4000,
        Interrupted = 4;

    private byte[] _buffer = new byte[1 << 16];

    public SafeHandle Handle => socket.SafeHandle;

    /// <summary>Returns a new socket, and its other end for a child.</summary>
    /// <exception cref="IOException">This process has too many open files.</exception>
    public static unsafe (ChildSocket Own, SafeHandle Other) CreatePair()
    {
        var ends = stackalloc int[2];
        if (SocketPair(UnixFamily, StreamType | CloseOnExec, protocol: 0, ends) < 0)
        {
            throw new IOException($"can't create a socket: {Marshal.GetLastPInvokeErrorMessage()}");
        }

        var own = new Socket(new SafeSocketHandle(ends[0], ownsHandle: true));
        return (new(own), new SafeFileHandle(ends[1], ownsHandle: true));
    }

    /// <exception cref="SocketException">The child has closed the socket.</exception>
    public void Send(ReadOnlySpan<byte> line, ReadOnlySpan<SafeFileHandle> files)
    {
        var sent = files.IsEmpty ? 0 : SendFiles(socket, line[..1], [.. files]);
        while (sent < line.Length)
        {
            sent += socket.Send(line[sent..]);
        }
    }

    /// <summary>Waits for a line, and returns it. It's valid until the next call.</summary>
    /// <exception cref="IOException">The child has closed the socket.</exception>
    /// <exception cref="InvalidDataException">The line is too long.</exception>
    public ReadOnlySpan<byte> Receive()
    {
        var length = 0;
        do
        {
            if (length >= MaxLineBytes)
            {
                throw new InvalidDataException($"its answer has more than {MaxLineBytes >> 20} MiB");
            }

            if (length == _buffer.Length)
            {
                Array.Resize(ref _buffer, 2 * length);
            }

            var count = socket.Receive(_buffer.AsSpan(length));
            length += count > 0 ? count : throw new EndOfStreamException();
        } while (_buffer[length - 1] != '\n');
        return _buffer.AsSpan(0, length);
    }

    /// <summary>Waits until a line begins, or the socket closes. Returns false after the timeout.</summary>
    public bool Poll(TimeSpan timeout) => socket.Poll(timeout, SelectMode.SelectRead);

    /// <summary>Ends all waits. Any thread may call it.</summary>
    public void Interrupt()
    {
        try
        {
            socket.Shutdown(SocketShutdown.Both);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // Nobody waits any more.
        }
    }

    public void Dispose() => socket.Dispose();

    /// <summary>Sends a few bytes that carry files, and returns their number. .NET has no method for that.</summary>
    /// <exception cref="SocketException">The other end is closed.</exception>
    public static unsafe int SendFiles(Socket socket, ReadOnlySpan<byte> content, ReadOnlySpan<SafeHandle> files)
    {
        var bytes = sizeof(ControlHeader) + (files.Length * sizeof(int));
        var control = stackalloc long[(bytes / sizeof(long)) + 1];
        *(ControlHeader*)control = new((nuint)bytes, SocketLevel, Rights);
        var numbers = (int*)((ControlHeader*)control + 1);
        for (var i = 0; i < files.Length; i++)
        {
            numbers[i] = (int)files[i].DangerousGetHandle();
        }

        var copy = stackalloc byte[content.Length];
        content.CopyTo(new Span<byte>(copy, content.Length));
        var data = new DataVector((nint)copy, (nuint)content.Length);
        var message = new Message(0, 0, (nint)(&data), 1, (nint)control, (nuint)bytes, 0);
        while (SendMessage(socket.SafeHandle, &message, NoSignal) < 0)
        {
            if (Marshal.GetLastPInvokeError() != Interrupted)
            {
                throw new SocketException((int)SocketError.ConnectionReset, Marshal.GetLastPInvokeErrorMessage());
            }
        }

        return content.Length;
    }

    /// <summary>Reads a packet that has arrived. Returns the numbers of its files, which the caller must close.</summary>
    /// <exception cref="SocketException">The other end is closed.</exception>
    public static unsafe int[] ReceiveFiles(Socket socket)
    {
        var bytes = sizeof(ControlHeader) + (MaxFiles * sizeof(int));
        var control = stackalloc long[bytes / sizeof(long)];
        var message = new Message(0, 0, 0, 0, (nint)control, (nuint)bytes, 0);
        if (ReceiveMessage(socket.SafeHandle, &message, ReceiveCloseOnExec) < 0)
        {
            throw new SocketException((int)SocketError.ConnectionReset, Marshal.GetLastPInvokeErrorMessage());
        }

        var header = (ControlHeader*)control;
        var count = message.ControlLength == 0 ? 0 : ((int)header->Length - sizeof(ControlHeader)) / sizeof(int);
        return [.. new ReadOnlySpan<int>(header + 1, count)];
    }

    [LibraryImport("libc", EntryPoint = "recvmsg", SetLastError = true)]
    private static unsafe partial nint ReceiveMessage(SafeSocketHandle socket, Message* message, int flags);

    [LibraryImport("libc", EntryPoint = "socketpair", SetLastError = true)]
    private static unsafe partial int SocketPair(int family, int type, int protocol, int* ends);

    [LibraryImport("libc", EntryPoint = "sendmsg", SetLastError = true)]
    private static unsafe partial nint SendMessage(SafeSocketHandle socket, Message* message, int flags);

    /// <summary>Linux's cmsghdr.</summary>
    private readonly record struct ControlHeader(nuint Length, int Level, int Type);

    /// <summary>Linux's iovec.</summary>
    private readonly record struct DataVector(nint Start, nuint Length);

    /// <summary>Linux's msghdr.</summary>
    private readonly record struct Message(
        nint Name,
        uint NameLength,
        nint Data,
        nuint DataCount,
        nint Control,
        nuint ControlLength,
        int Flags
    );
}
