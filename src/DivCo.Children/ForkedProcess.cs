using System.Diagnostics;
using System.Globalization;
using System.IO.Pipes;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using System.Text.Json;
using DivCo.Platform;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Children;

/// <summary>The process of a child. Its parent is the <see cref="ForkServer"/>, which reports its exit code.</summary>
/// <remarks>The kernel kills the child and its loaders when its standard input closes, so none of them outlives this process.</remarks>
public sealed class ForkedProcess : IDisposable
{
    /// <summary>An exit code above this one stands for a signal.</summary>
    public const int Signalled = 128;

    /// <summary>SIGURG, which <c>divco/_child/process/interruption.py</c> handles. Other processes ignore it.</summary>
    private const PosixSignal InterruptSignal = (PosixSignal)23;

    private static readonly TimeSpan _forkDeadline = TimeSpan.FromMinutes(1);
    private static readonly TimeSpan _poll = TimeSpan.FromMilliseconds(20);

    private readonly Socket _parent;
    private readonly PipeStream _lifeline;

    /// <param name="parent">A new connection to the fork server. This object closes it.</param>
    /// <exception cref="IOException">The fork server has ended, or doesn't answer.</exception>
    /// <exception cref="SocketException">The fork server has ended.</exception>
    public ForkedProcess(Socket parent, ChildHost host)
    {
        _parent = parent;
        var output = new AnonymousPipeServerStream(PipeDirection.In);
        Output = output;
        var lifeline = new AnonymousPipeServerStream(PipeDirection.Out);
        _lifeline = lifeline;
        (Channel, var otherEnd) = ChildSocket.CreatePair();
        try
        {
            Dictionary<string, string> variables = new()
            {
                ["DIVCO_OWN_GPU"] = host.GpuNumber.ToString(CultureInfo.InvariantCulture),
            };
            if (!host.SeesAllGpus)
            {
                variables["CUDA_VISIBLE_DEVICES"] = host.VisibleGpus;
            }

            if (host.Scratch is { } scratch)
            {
                variables["TMPDIR"] = scratch.Path;
            }

            var request = JsonSerializer.SerializeToUtf8Bytes(variables);
            ChildSocket.SendFiles(
                parent,
                request,
                [lifeline.ClientSafePipeHandle, output.ClientSafePipeHandle, otherEnd]
            );
            Id = ReadNumber(_forkDeadline) ?? throw new IOException("its fork server doesn't answer");
        }
        catch
        {
            Output.Dispose();
            Dispose();
            throw;
        }
        finally
        {
            lifeline.DisposeLocalCopyOfClientHandle();
            output.DisposeLocalCopyOfClientHandle();
            otherEnd.Dispose();
        }
    }

    /// <summary>Takes over the child of another process.</summary>
    /// <param name="files">Starts with the numbers of its <see cref="Files"/>, which are removed.</param>
    public ForkedProcess(int id, Queue<int> files)
    {
        Id = id;
        _parent = new Socket(new SafeSocketHandle(files.Dequeue(), ownsHandle: true));
        Channel = new(new Socket(new SafeSocketHandle(files.Dequeue(), ownsHandle: true)));
        _lifeline = OpenPipe(PipeDirection.Out);
        Output = OpenPipe(PipeDirection.In);

        AnonymousPipeClientStream OpenPipe(PipeDirection direction) =>
            new(direction, new SafePipeHandle(files.Dequeue(), ownsHandle: true));
    }

    public int Id { get; }

    /// <summary>The files that make a process the child's owner.</summary>
    public IReadOnlyList<SafeHandle> Files =>
        [_parent.SafeHandle, Channel.Handle, _lifeline.SafePipeHandle, Output.SafePipeHandle];

    public ChildSocket Channel { get; }

    /// <summary>All that the child and its loaders print. Its reader disposes it.</summary>
    public PipeStream Output { get; }

    /// <summary>Null until <see cref="WaitForExit"/> has seen the end, and for ever if the fork server has ended first.</summary>
    public int? ExitCode { get; private set; }

    /// <summary>The most main memory that the child has used, without its loaders. 0 if it has ended.</summary>
    public long PeakBytes
    {
        get
        {
            try
            {
                using var process = Process.GetProcessById(Id);
                return process.PeakWorkingSet64;
            }
            catch (Exception e) when (e is ArgumentException or InvalidOperationException)
            {
                return 0;
            }
        }
    }

    /// <summary>Signals the child, but not its loaders. Any thread may call this.</summary>
    public void Interrupt()
    {
        // Other numbers would stand for groups of processes.
        if (Id > 0 && SafeProcessHandle.TryOpen(Id, out var process))
        {
            using (process)
            {
                _ = process.Signal(InterruptSignal);
            }
        }
    }

    /// <summary>Kills the child and its loaders, and ends any wait for its channel. Any thread may call this.</summary>
    public void Kill()
    {
        _lifeline.Dispose();
        Channel.Interrupt();
        try
        {
            _parent.Shutdown(SocketShutdown.Send);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // It has ended already.
        }
    }

    /// <summary>Waits until the child has ended, or until the time is over.</summary>
    public void WaitForExit(TimeSpan limit)
    {
        var start = Stopwatch.GetTimestamp();
        ExitCode ??= ReadNumber(limit);

        // Without its parent, nobody reports the child's end.
        while (ExitCode is null && Processes.IsRunning($"{Id}") && Stopwatch.GetElapsedTime(start) < limit)
        {
            CancellationToken.None.WaitHandle.WaitOne(_poll);
        }
    }

    public void Dispose()
    {
        _lifeline.Dispose();
        _parent.Dispose();
        Channel.Dispose();
    }

    /// <returns>Null if the fork server has ended, or sends no number in time.</returns>
    private int? ReadNumber(TimeSpan limit)
    {
        Span<byte> text = stackalloc byte[16];
        var length = _parent.Poll(limit, SelectMode.SelectRead) ? _parent.Receive(text, SocketFlags.None, out _) : 0;
        return int.TryParse(text[..length], CultureInfo.InvariantCulture, out var number) ? number : null;
    }
}
