using System.Net.Sockets;
using System.Text.Json;
using DivCo.Formats;
using DivCo.Platform;

namespace DivCo.Children;

/// <summary>
/// A child Python that computes for one worker. One thread at a time may send it a <see cref="ChildRequest"/>.
/// The child runs the user's code, so its answers are untrusted input.
/// </summary>
public sealed class PythonChild : IDisposable
{
    private const int MaxWarnings = 8;

    /// <summary>The start of a printed line for <see cref="ChildHost.Alerted"/>: see <c>divco/_child/process/user_warnings.py</c>.</summary>
    private const string AlertMark = "divco alert: ";

    private static readonly TimeSpan _endDeadline = TimeSpan.FromMinutes(1);
    private static readonly TimeSpan _exitDeadline = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan _pollPeriod = TimeSpan.FromMilliseconds(250);

    private readonly KnownSecrets _secrets = KnownSecrets.Read();
    private readonly string _title;
    private readonly Action<string> _warned;
    private readonly HashSet<string> _warnings = [];
    private readonly StepRecording? _recording;
    private readonly ChildMonitor? _monitor;
    private readonly ForkedProcess _process;
    private readonly ChildOutput _output;
    private readonly CancellationTokenSource _released = new();
    private readonly CancellationTokenRegistration _onKill;
    private readonly IDisposable? _occupation;
    private ChildException? _failure;
    private int _alerts;
    private bool _isInCollective;
    private volatile bool _isBusy;
    private bool _isDisposed;

    public PythonChild(ChildHost host, ForkedProcess process)
    {
        _title = host.Title;
        _warned = host.Warned;
        _recording = host.Recording;
        _monitor = host.Monitor;
        _process = process;
        _monitor?.Add(process);
        _occupation = host.Occupy();
        _output = new ChildOutput(process.Output, line => PassOn(line, host), _released.Token);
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
    /// <param name="waiting">Called regularly during the wait. If it throws, the child must be killed.</param>
    /// <exception cref="ChildException">This message or an earlier one has failed.</exception>
    public T Call<T>(ChildRequest<T> request, Action? waiting = null)
        where T : class =>
        SendAndReceive<T>(request, waiting) ?? throw Reject($"its answer to {request.MessageName} has no result");

    /// <summary>Sends a message without a result, and waits until it's done.</summary>
    /// <inheritdoc cref="Call{T}" path="/exception"/>
    public void Call(ChildRequest request) => SendAndReceive<object>(request, waiting: null);

    /// <summary>Ends the child because an answer is impossible, and returns the exception to throw.</summary>
    public ChildException Reject(string reason, Exception? inner = null)
    {
        Kill();
        return _failure = new(ChildFault.Crash, $"{_title} has broken the protocol: {reason}", inner);
    }

    /// <summary>Kills the child and its loaders, and ends any wait for it. Any thread may call this.</summary>
    public void Kill()
    {
        _isBusy = true;
        _process.Kill();
    }

    /// <summary>Gives the child up without ending it. Afterwards, this object is disposed.</summary>
    /// <param name="send">Gets the process, whose files it must pass on, and the lines that it has printed.</param>
    public void Release(Action<ForkedProcess, IReadOnlyList<string>> send)
    {
        _onKill.Dispose();
        _released.Cancel();
        var printed = _output.Finish();
        if (_process.Output.CanRead) // otherwise, the child has just ended
        {
            send(_process, [.. printed.Where(line => !IsAlert(line))]);
        }

        _process.Output.Dispose();
        _isDisposed = true;
        _occupation?.Dispose();
        _monitor?.Remove(_process);
        _released.Dispose();
        _process.Dispose();
    }

    /// <summary>Ends the child, and waits until it has freed its device. A process that hangs in a driver may never do so.</summary>
    /// <remarks>An idle child first gets time to join the user's threads, or to undo a setup that hasn't trained.</remarks>
    public void Dispose()
    {
        if (_isDisposed)
        {
            return;
        }

        _isDisposed = true;
        if (!_isBusy)
        {
            _process.Channel.Interrupt();
            _process.WaitForExit(_endDeadline);
        }

        _onKill.Dispose();
        Kill();
        _process.WaitForExit(_exitDeadline);
        _occupation?.Dispose();
        _monitor?.Remove(_process);
        _output.Finish();
        _released.Dispose();
        _process.Dispose();
    }

    /// <summary>Sends a message, or continues it after a collective. Waits for its result or its next collective.</summary>
    /// <param name="waiting">Called regularly during the wait. If it throws, the child must be killed.</param>
    /// <param name="progressed">Called whenever the child reports progress.</param>
    /// <inheritdoc cref="Call{T}" path="/exception"/>
    public Reply<T> Advance<T>(ChildRequest request, Action? waiting, Action? progressed)
        where T : class
    {
        if (_failure is not null)
        {
            throw _failure;
        }

        if (!_isInCollective)
        {
            _recording?.Add(request);
        }

        Reply<T> answer;
        _isBusy = true;
        _monitor?.Begin(_process, request);
        try
        {
            Send(request);
            answer = Receive<T>(waiting, progressed);
        }
        catch (InvalidDataException e)
        {
            throw Reject($"its answer to {request.MessageName} can't be read: {e.Message}", e);
        }
        catch (Exception e) when (e is IOException or SocketException)
        {
            throw _failure = DescribeEnd(e);
        }
        finally
        {
            _monitor?.End(_process);
        }

        _isBusy = answer.Collective is not null;
        ComputeCounter.Add();
        foreach (var warning in answer.Warnings.Select(_secrets.Blank).Select(ChildFinding.CleanWarning))
        {
            if (_warnings.Count < MaxWarnings && _warnings.Add(warning))
            {
                _warned(warning);
            }
        }

        if (answer.Error is { } error)
        {
            throw _failure = new(error.Kind, ChildException.Shorten(_secrets.Blank(error.Message)))
            {
                IsMissing = error.IsMissing,
                IsTemporary = error.IsTemporary,
                IsBadRow = error.IsBadRow,
                NeedsShards = error.NeedsShards,
            };
        }

        _isInCollective = answer.Collective is not null;
        return answer;
    }

    private static bool IsAlert(string line) => line.StartsWith(AlertMark, StringComparison.Ordinal);

    private void PassOn(string line, ChildHost host)
    {
        if (IsAlert(line) && host.Alerted is { } alerted && _alerts++ < MaxWarnings)
        {
            alerted(ChildFinding.CleanWarning(line[AlertMark.Length..]));
        }
        else
        {
            host.Printed(IsAlert(line) ? $"warning: {_title} {line[AlertMark.Length..]}" : line);
        }
    }

    private T? SendAndReceive<T>(ChildRequest request, Action? waiting)
        where T : class =>
        Advance<T>(request, waiting, progressed: null) is { Collective: null } answer
            ? answer.Result
            : throw Reject($"it calls a collective in {request.MessageName}");

    /// <summary>Returns the next reply that is more than a sign of progress.</summary>
    private Reply<T> Receive<T>(Action? waiting, Action? progressed)
        where T : class
    {
        while (true)
        {
            while (waiting is not null && !_process.Channel.Poll(_pollPeriod))
            {
                waiting();
            }

            var reply = UntrustedJson.Parse<Reply<T>>(_process.Channel.Receive(), ChildRequest.Json);
            if (!reply.IsProgress)
            {
                return reply;
            }

            ComputeCounter.Add();
            _monitor?.Progressed();
            progressed?.Invoke();
            waiting?.Invoke();
            Resume();
        }
    }

    private void Resume() => _process.Channel.Send("\n"u8, []);

    private void Send(ChildRequest request)
    {
        if (_isInCollective)
        {
            Resume();
            return;
        }

        var files = request.ListFiles();
        var envelope = new Envelope(request.MessageName, request, [.. files.Keys]);
        var line = JsonSerializer.SerializeToUtf8Bytes(envelope, ChildRequest.Json);
        _process.Channel.Send([.. line, (byte)'\n'], [.. files.Values]);
    }

    private ChildException DescribeEnd(Exception? inner)
    {
        _process.WaitForExit(_exitDeadline);
        Kill();
        return ChildException.Ended(_title, _process.ExitCode, _output.Finish(), inner);
    }
}
