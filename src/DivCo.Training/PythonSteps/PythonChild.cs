using System.ComponentModel;
using System.Diagnostics;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Protocol;
using DivCo.Training.Torch;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Training.PythonSteps;

/// <summary>
/// A child Python that computes for one worker. Each message calls a method of <c>divco/_child/worker.py</c>. One thread at a time may send them.
/// The child runs the user's code, so its answers are untrusted input.
/// </summary>
/// <remarks>The kernel kills the child and its loaders when its standard input closes, so none of them outlives this process.</remarks>
internal sealed class PythonChild : IDisposable
{
    private const int MaxErrorLength = 8000;

    /// <summary>An exit code above this one stands for a signal.</summary>
    private const int Signalled = 128;

    /// <summary>The child connects before it imports anything, but its Python may be on a slow file system.</summary>
    private static readonly TimeSpan _connectDeadline = TimeSpan.FromMinutes(5);
    private static readonly TimeSpan _exitDeadline = TimeSpan.FromSeconds(10);

    private static readonly JsonSerializerOptions _json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        NumberHandling = JsonNumberHandling.AllowNamedFloatingPointLiterals,
        Converters = { new JsonStringEnumConverter(JsonNamingPolicy.SnakeCaseLower, allowIntegerValues: false) },
        TypeInfoResolver = UntrustedJson.WithoutNulls,
    };

    private readonly string _title;
    private readonly StepRecording? _recording;
    private readonly Process _process;
    private readonly Stream _lifeline;
    private readonly ChildOutput _output;
    private readonly CancellationTokenRegistration _onKill;
    private readonly IDisposable? _occupation;
    private volatile ChildSocket? _socket;
    private ChildException? _failure;
    private string? _lastKind;
    private bool _isDisposed;

    private PythonChild(ChildHost host)
    {
        _title = host.Title;
        _recording = host.Recording;
        _occupation = host.Occupy();
        try
        {
            _process = StartPython(host.Gpu);
        }
        catch
        {
            _occupation?.Dispose();
            throw;
        }

        _process.StandardOutput.Dispose(); // the child redirects it to its standard error
        _lifeline = _process.StandardInput.BaseStream;
        _output = new ChildOutput(_process.StandardError, host.Printed);
        _process.Exited += (_, _) => Kill();
        _process.EnableRaisingEvents = true;
        _onKill = host.Kill.Register(Kill);
    }

    /// <summary>The most main memory that the running child has used, without its loaders.</summary>
    public long PeakBytes
    {
        get
        {
            _process.Refresh();
            return _process.PeakWorkingSet64;
        }
    }

    /// <summary>Starts a child, and waits until it has connected.</summary>
    /// <exception cref="ChildException">There is no such Python, or it has ended.</exception>
    public static PythonChild Start(ChildHost host, CancellationToken cancel)
    {
        var child = new PythonChild(host);
        try
        {
            child.Connect(cancel);
            return child;
        }
        catch
        {
            child.Dispose();
            throw;
        }
    }

    /// <summary>Sends a message, and waits for its result. Only <see cref="Kill"/> ends the wait, because the state is unknown afterwards.</summary>
    /// <param name="kind">Name of the child's method.</param>
    /// <param name="fields">An object whose properties are the method's arguments by name.</param>
    /// <param name="files">The method's first arguments.</param>
    /// <exception cref="ChildException">This message or an earlier one has failed.</exception>
    public T Call<T>(string kind, object fields, params ReadOnlySpan<SafeFileHandle> files)
        where T : class => Exchange<T>(kind, fields, files) ?? throw Reject($"its answer to {kind} has no result");

    /// <summary>Sends a message without a result, and waits until it's done.</summary>
    /// <inheritdoc cref="Call{T}"/>
    public void Call(string kind, object fields, params ReadOnlySpan<SafeFileHandle> files) =>
        Exchange<object>(kind, fields, files);

    /// <summary>
    /// Allows further messages if the last one ran out of memory or met a bad row, and has left the state intact. Only use them to save that state, because a GPU
    /// may compute other bits from now on.
    /// </summary>
    public bool TryForgetFailure()
    {
        var isIntact =
            _failure is { Fault: ChildFault.Shortage } or { IsBadRow: true }
            && _lastKind is "compute" or "audit" or "prove" or "examine";
        _failure = isIntact ? null : _failure;
        return isIntact;
    }

    /// <summary>Ends the child because an answer is impossible, and returns the exception to throw.</summary>
    public ChildException Reject(string reason, Exception? inner = null)
    {
        Kill();
        return _failure = new(ChildFault.Crash, $"{_title} has broken the protocol: {reason}", inner);
    }

    /// <summary>Kills the child and its loaders, and ends any wait for it. Any thread may call this.</summary>
    public void Kill()
    {
        try
        {
            _lifeline.Dispose();
            _process.Kill();
        }
        catch (Exception e) when (e is InvalidOperationException or IOException or Win32Exception)
        {
            // It has ended already.
        }

        _socket?.Interrupt();
    }

    /// <summary>Kills the child, and waits until it has freed its device. A process that hangs in a driver may never do so.</summary>
    public void Dispose()
    {
        if (_isDisposed)
        {
            return;
        }

        _isDisposed = true;
        _onKill.Dispose();
        Kill();
        _process.WaitForExit(_exitDeadline);
        _occupation?.Dispose();
        _output.Finish();
        _socket?.Dispose();
        _process.Dispose();
    }

    private static Process StartPython(Guid? gpu)
    {
        try
        {
            return Process.Start(ChildEnvironment.CreateStart(gpu))!;
        }
        catch (Win32Exception e)
        {
            throw RefusePython(new Win32Exception(e.NativeErrorCode).Message, e);
        }
    }

    private static ChildException RefusePython(string cause, Exception? inner) =>
        ChildException.Missing(
            $"{Environment.MachineName} can't start {ChildEnvironment.Python} ({cause}); "
                + $"install Python with PyTorch, or name one with {ChildEnvironment.PythonVariable} or divco serve --python",
            inner
        );

    /// <summary>Anybody on this machine can connect to an abstract socket, so the child must prove itself with a token.</summary>
    private void Connect(CancellationToken cancel)
    {
        var address = $"divco-{Guid.NewGuid():n}";
        var token = RandomNumberGenerator.GetHexString(32);
        using var listener = new Socket(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        listener.Bind(new UnixDomainSocketEndPoint($"\0{address}"));
        listener.Listen();
        var start = Stopwatch.GetTimestamp();
        try
        {
            _lifeline.Write(Encoding.ASCII.GetBytes($"{address} {token}\n"));
            while (_socket is null && !_process.HasExited && Stopwatch.GetElapsedTime(start) < _connectDeadline)
            {
                cancel.ThrowIfCancellationRequested();
                _socket = listener.Poll(TimeSpan.FromMilliseconds(100), SelectMode.SelectRead)
                    ? Accept(listener, Encoding.ASCII.GetBytes(token))
                    : null;
            }
        }
        catch (Exception e) when (e is IOException or ObjectDisposedException)
        {
            throw DescribeFailedStart(e);
        }

        if (_socket is null)
        {
            throw DescribeFailedStart(inner: null);
        }
    }

    /// <summary>No code of the user has run yet. So if the child has ended by itself, its Python is missing or broken.</summary>
    private ChildException DescribeFailedStart(Exception? inner)
    {
        var end = DescribeEnd(inner);
        if (!_process.HasExited || _process.ExitCode > Signalled)
        {
            return end;
        }

        var cause = _output.Finish() is [.., var last] ? last : $"exit code {_process.ExitCode}";
        return RefusePython(cause, inner);
    }

    private static ChildSocket? Accept(Socket listener, byte[] token)
    {
        var socket = listener.Accept();
        var given = new byte[token.Length];
        var hasToken = socket.Poll(_exitDeadline, SelectMode.SelectRead) && socket.Receive(given) == given.Length;
        if (hasToken && CryptographicOperations.FixedTimeEquals(given, token))
        {
            return new ChildSocket(socket);
        }

        socket.Dispose();
        return null;
    }

    private T? Exchange<T>(string kind, object fields, ReadOnlySpan<SafeFileHandle> files)
        where T : class
    {
        if (_failure is not null)
        {
            throw _failure;
        }

        _lastKind = kind;
        _recording?.Add(kind, JsonSerializer.SerializeToElement(fields, _json), [.. files]);
        Answer<T> answer;
        try
        {
            object[] request = [kind, fields];
            _socket!.Send([.. JsonSerializer.SerializeToUtf8Bytes(request, _json), (byte)'\n'], files);
            answer = UntrustedJson.Parse<Answer<T>>(_socket.Receive(), _json);
        }
        catch (InvalidDataException e)
        {
            throw Reject($"its answer to {kind} can't be read: {e.Message}", e);
        }
        catch (Exception e) when (e is IOException or SocketException)
        {
            throw _failure = DescribeEnd(e);
        }

        ComputeCounter.Add();
        if (answer.Error is { } error)
        {
            throw _failure = new(error.Kind, Shorten(error.Message))
            {
                IsMissing = error.IsMissing,
                IsBadRow = error.IsBadRow,
            };
        }

        return answer.Result;
    }

    private ChildException DescribeEnd(Exception? inner)
    {
        const int Killed = Signalled + 9;
        var hasExited = _process.WaitForExit(_exitDeadline);
        Kill();
        var ending = hasExited ? _process.ExitCode : (int?)null;
        var cause = ending switch
        {
            null => "doesn't answer",
            Killed => "was killed, perhaps because the machine ran out of memory",
            > Signalled => $"has crashed with signal {ending - Signalled}",
            _ => $"has ended with exit code {ending}",
        };
        string[] lines = [$"{_title} {cause}", .. ending == Killed ? [] : _output.Finish()];
        return new(ChildFault.Crash, Shorten(string.Join('\n', lines)), inner);
    }

    /// <summary>Keeps the start of a message, and the end of its traceback.</summary>
    private static string Shorten(string message) =>
        message.Length <= MaxErrorLength
            ? message
            : $"{message[..(MaxErrorLength / 2)]}\n...\n{message[^(MaxErrorLength / 2)..]}";

    private sealed record Answer<T>
        where T : class
    {
        public T? Result { get; init; }

        public Error? Error { get; init; }
    }

    private sealed record Error(ChildFault Kind, string Message, bool IsMissing = false, bool IsBadRow = false);
}
