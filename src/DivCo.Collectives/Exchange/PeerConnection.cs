using System.Diagnostics;
using System.Threading.Channels;
using DivCo.Collectives.Exchange.V1;
using Grpc.Core;

namespace DivCo.Collectives.Exchange;

/// <summary>
/// One connection of a <see cref="GrpcPeerLink"/>, with one client-streaming gRPC call. Unsent messages wait in an outbox. The outbox needs no
/// limit, because only this rank's own gradients can fill it. After any error, the mailbox marks the peer as lost.
/// </summary>
internal sealed class PeerConnection : IDisposable
{
    private const int MaxAnswerBytes = 4096;

    private readonly Mailbox _mailbox;
    private readonly int _peer;
    private readonly int _number;
    private readonly ExchangeTimeouts _timeouts;
    private readonly PeerDialer _dialer;
    private readonly CancellationTokenSource _cut = new();
    private readonly Channel<PeerMessage> _outbox = Channel.CreateUnbounded<PeerMessage>();
    private readonly Task _run;
    private CorkedStream? _connection;
    private volatile bool _isAdmitted;
    private volatile bool _dropsMessages;

    public PeerConnection(Mailbox mailbox, int peer, int number, ExchangeTimeouts timeouts, PeerDialer dialer)
    {
        _mailbox = mailbox;
        _peer = peer;
        _number = number;
        _timeouts = timeouts;
        _dialer = dialer;
        _run = Task.Run(RunAsync);
    }

    /// <summary>True once the peer's rank has joined the quorum and accepted the call.</summary>
    public bool IsAdmitted => _isAdmitted;

    public bool IsIdle => _outbox.Reader.Count == 0;

    public void Send(PeerMessage message)
    {
        if (!_outbox.Writer.TryWrite(message))
        {
            message.Payload?.Release();
        }
    }

    /// <inheritdoc cref="IPeerLink.LeaveAsync"/>
    public Task LeaveAsync(PeerMessage leave)
    {
        _dropsMessages = leave.Reason.Length > 0;
        _outbox.Writer.TryWrite(leave);
        _outbox.Writer.TryComplete();
        return _run;
    }

    // Don't dispose the cancellation source: the cancelled call still uses its token. The source has no timer, so it holds no resources.
    public void Dispose() => _cut.Cancel();

    private async Task RunAsync()
    {
        try
        {
            using var channel = _dialer.Open(_mailbox.Quorum.Addresses[_peer], _timeouts, MaxAnswerBytes, stream =>
                _connection = stream
            );
            using var call = await ConnectAsync(channel.CreateCallInvoker());
            _isAdmitted = true;
            await SendAllAsync(call);
        }
        catch (Exception exception)
        {
            // An exception is normal when this rank itself leaves. Its mailbox is closed by then, so Fail has no effect.
            _mailbox.Fail(_peer, Describe(exception));
        }
        finally
        {
            _outbox.Writer.TryComplete();
            DropOutbox();
        }
    }

    /// <summary>
    /// Connects to the peer's process, with retries until it answers. Returns when the peer's rank has joined the quorum (all
    /// workers that train the trial together).
    /// </summary>
    private Task<AsyncClientStreamingCall<PeerMessage, ExchangeReceipt>> ConnectAsync(CallInvoker peer)
    {
        var started = Stopwatch.GetTimestamp();
        var options = new CallOptions(_dialer.CreateAuthHeaders(), cancellationToken: _cut.Token);
        return PeerDialer.CallAsync(
            () => peer.AsyncClientStreamingCall(ExchangeCall.Method, null, options),
            GreetAsync,
            status => status == StatusCode.Unavailable ? _timeouts.Join : TimeSpan.Zero,
            _cut.Token
        );

        async Task GreetAsync(AsyncClientStreamingCall<PeerMessage, ExchangeReceipt> call)
        {
            var hello = call.RequestStream.WriteAsync(
                PeerMessage.Hello(_mailbox.Quorum, _mailbox.Rank, _peer, _number)
            );
            var left = _timeouts.Join - Stopwatch.GetElapsedTime(started);
            await call.ResponseHeadersAsync.WaitAsync(left > TimeSpan.Zero ? left : TimeSpan.Zero);
            await hello;
        }
    }

    private async Task SendAllAsync(AsyncClientStreamingCall<PeerMessage, ExchangeReceipt> call)
    {
        var writing = WriteAllAsync(call.RequestStream);
        try
        {
            await Task.WhenAny(writing, call.ResponseAsync);
            if (!writing.IsCompletedSuccessfully)
            {
                // Get the reason from the response. The write itself only reports a cancellation.
                await call.ResponseAsync.WaitAsync(_timeouts.Peer);
                throw new IOException("it ended the call");
            }

            await call.ResponseAsync;
        }
        finally
        {
            await _cut.CancelAsync();
            await writing.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private async Task WriteAllAsync(IClientStreamWriter<PeerMessage> stream)
    {
        await foreach (var message in _outbox.Reader.ReadAllAsync(_cut.Token))
        {
            try
            {
                var isDropped = _dropsMessages && message.Kind != MessageKind.Leave;
                _connection!.Cork();
                await stream.WriteAsync(isDropped ? message.ToHeartbeat() : message);
                await _connection.UncorkAsync(_cut.Token);
            }
            finally
            {
                message.Payload?.Release();
            }
        }

        await stream.CompleteAsync();
    }

    private void DropOutbox()
    {
        while (_outbox.Reader.TryRead(out var message))
        {
            message.Payload?.Release();
        }
    }

    private string Describe(Exception exception) =>
        exception switch
        {
            RpcException { StatusCode: StatusCode.FailedPrecondition } refused =>
                $"it refused this rank: {refused.Status.Detail}",
            RpcException broken => $"the stream to {_mailbox.Quorum.Addresses[_peer]} broke: {broken.Status.Detail}",
            TimeoutException =>
                $"it didn't answer at {_mailbox.Quorum.Addresses[_peer]} within {_timeouts.Join.TotalSeconds:0.###} s",
            _ => $"the stream to {_mailbox.Quorum.Addresses[_peer]} broke: {exception.Message}",
        };
}
