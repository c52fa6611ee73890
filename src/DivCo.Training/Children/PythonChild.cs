using System.Net.Sockets;
using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Protocol;
using DivCo.Training.Hardware;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Training.Children;

/// <summary>
/// A child Python that computes for one worker. Each message calls a method of <c>divco/_child/worker.py</c>. One thread at a time may send them.
/// The child runs the user's code, so its answers are untrusted input.
/// </summary>
internal sealed class PythonChild : IDisposable
{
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
    private readonly ForkedProcess _process;
    private readonly ChildOutput _output;
    private readonly CancellationTokenRegistration _onKill;
    private readonly IDisposable? _occupation;
    private ChildException? _failure;
    private string? _lastKind;
    private bool _isDisposed;

    private PythonChild(ChildHost host, ForkedProcess process)
    {
        _title = host.Title;
        _recording = host.Recording;
        _process = process;
        _occupation = host.Occupy();
        _output = new ChildOutput(process.Output, host.Printed);
        _onKill = host.Kill.Register(Kill);
    }

    /// <inheritdoc cref="ForkedProcess.PeakBytes"/>
    public long PeakBytes => _process.PeakBytes;

    /// <summary>True if a message has failed. All further ones throw its exception again.</summary>
    public bool HasFailed => _failure is not null;

    /// <inheritdoc cref="ForkServer.Fork"/>
    public static PythonChild Start(ChildHost host, CancellationToken cancel) =>
        new(host, ForkServer.Fork(host, cancel));

    /// <summary>Sends a message, and waits for its result. Only <see cref="Kill"/> ends the wait, because the state is unknown afterwards.</summary>
    /// <param name="kind">Name of the child's method.</param>
    /// <param name="fields">An object whose properties are the method's arguments by name.</param>
    /// <param name="files">The method's first arguments.</param>
    /// <exception cref="ChildException">This message or an earlier one has failed.</exception>
    public T Call<T>(string kind, object fields, params ReadOnlySpan<SafeFileHandle> files)
        where T : class =>
        SendAndReceive<T>(kind, fields, files) ?? throw Reject($"its answer to {kind} has no result");

    /// <summary>Sends a message without a result, and waits until it's done.</summary>
    /// <inheritdoc cref="Call{T}"/>
    public void Call(string kind, object fields, params ReadOnlySpan<SafeFileHandle> files) =>
        SendAndReceive<object>(kind, fields, files);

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
    public void Kill() => _process.Kill();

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
        _process.Dispose();
    }

    private T? SendAndReceive<T>(string kind, object fields, ReadOnlySpan<SafeFileHandle> files)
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
            _process.Channel.Send([.. JsonSerializer.SerializeToUtf8Bytes(request, _json), (byte)'\n'], files);
            answer = UntrustedJson.Parse<Answer<T>>(_process.Channel.Receive(), _json);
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
            throw _failure = new(error.Kind, ChildException.Shorten(error.Message))
            {
                IsMissing = error.IsMissing,
                IsBadRow = error.IsBadRow,
            };
        }

        return answer.Result;
    }

    private ChildException DescribeEnd(Exception? inner)
    {
        _process.WaitForExit(_exitDeadline);
        Kill();
        return ChildException.Ended(_title, _process.ExitCode, _output.Finish(), inner);
    }

    private sealed record Answer<T>
        where T : class
    {
        public T? Result { get; init; }

        public Error? Error { get; init; }
    }

    private sealed record Error(ChildFault Kind, string Message, bool IsMissing = false, bool IsBadRow = false);
}
