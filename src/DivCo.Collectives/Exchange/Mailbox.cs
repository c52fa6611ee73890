using System.Diagnostics;
using DivCo.Collectives.Exchange.V1;

namespace DivCo.Collectives.Exchange;

/// <summary>
/// Incoming messages of one rank in one quorum (all workers that train a trial together). Thread-pool threads add
/// messages and never block. If too many messages of one peer are queued, its streams are paused. The rank's own thread
/// takes messages. It blocks until a message arrives, a peer is lost, a time limit passes, or the wait is cancelled.
/// </summary>
internal sealed class Mailbox : IDisposable
{
    private const long QueueLimit = 32L << 20;
    private const int MessageOverhead = 256;

    private readonly object _gate = new();
    private readonly CancellationTokenSource _closed = new();
    private readonly Peer[] _peers;
    private ExchangeTimeouts _timeouts = ExchangeTimeouts.Default;
    private CancellationToken _abort;
    private CancellationTokenRegistration _notifyOnAbort;
    private long _joined;
    private long _progressed;

    public Mailbox(Quorum quorum, int rank)
    {
        Quorum = quorum;
        Rank = rank;
        _peers = new Peer[quorum.Size];
        for (var peer = 0; peer < _peers.Length; peer++)
        {
            _peers[peer] = new Peer { InProcess = quorum.Addresses[peer] == quorum.Addresses[rank] };
        }
    }

    public Quorum Quorum { get; }

    public int Rank { get; }

    public MailboxState State { get; private set; }

    /// <summary>Total time that the rank waited in <see cref="Take"/>. Only the rank's own thread may read it.</summary>
    public TimeSpan Waited { get; private set; }

    /// <summary>Cancelled when the rank leaves the quorum. This ends all streams to the mailbox.</summary>
    public CancellationToken Closed { get; private set; }

    /// <inheritdoc cref="Communicator.PeerProgressed"/>
    public Action PeerProgressed { get; set; } = () => { };

    public void Open(ExchangeTimeouts timeouts, CancellationToken abort)
    {
        lock (_gate)
        {
            _timeouts = timeouts;
            _abort = abort;
            _joined = Stopwatch.GetTimestamp();
            Closed = _closed.Token;
            State = MailboxState.Open;
        }

        _notifyOnAbort = abort.Register(NotifyWaiters);
    }

    public PeerStreams StreamsOf(int from) => _peers[from].Streams;

    /// <summary>Adds a message. Takes over one reference to the message's payload, and releases it later.</summary>
    public void Post(int from, PeerMessage message)
    {
        lock (_gate)
        {
            var peer = _peers[from];
            peer.LastSeen = Stopwatch.GetTimestamp();
            switch (message.Kind)
            {
                case MessageKind.Hello or MessageKind.Heartbeat:
                    return;
                case MessageKind.Progress:
                    _progressed = Stopwatch.GetTimestamp();
                    PeerProgressed();
                    return;
                case MessageKind.Leave when message.Reason.Length == 0:
                    peer.Left = true;
                    break;
                case MessageKind.Leave:
                    peer.Failure ??= $"it left the quorum: {message.Reason}";
                    break;
                case var _ when State == MailboxState.Closed:
                    message.Payload?.Release();
                    return;
                case MessageKind.Contribution
                or MessageKind.Result
                or MessageKind.Piece
                or MessageKind.Object
                or MessageKind.Unspecified:
                default: // the collective that reads the message refuses a kind that it doesn't expect
                    peer.Messages.Enqueue(message);
                    peer.QueuedBytes += SizeOf(message);
                    break;
            }

            Monitor.PulseAll(_gate);
        }
    }

    /// <summary>Completes when the peer's queue has room again. Until then, the peer's stream isn't read.</summary>
    public Task WaitForRoomAsync(int from)
    {
        lock (_gate)
        {
            var peer = _peers[from];
            if (peer.QueuedBytes < QueueLimit || State == MailboxState.Closed)
            {
                return Task.CompletedTask;
            }

            peer.Room ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            return peer.Room.Task;
        }
    }

    /// <summary>Marks a peer as lost. Messages that it sent before can still be taken.</summary>
    public void Fail(int from, string reason)
    {
        lock (_gate)
        {
            if (!_peers[from].Left)
            {
                _peers[from].Failure ??= reason;
                Monitor.PulseAll(_gate);
            }
        }
    }

    /// <summary>Waits for the next message of an operation, from any peer. Messages of later operations stay queued.</summary>
    /// <param name="operation">The running operation.</param>
    /// <param name="due">For each rank, the number of messages still expected from it.</param>
    /// <param name="started">The time at which the operation began to wait, as a <see cref="Stopwatch"/> timestamp.</param>
    /// <exception cref="PeerLostException">A peer is lost, and no message of the operation is queued.</exception>
    /// <exception cref="OperationCanceledException">The call was cancelled.</exception>
    public (int From, PeerMessage Message) Take(Operation operation, ReadOnlySpan<int> due, long started)
    {
        lock (_gate)
        {
            while (true)
            {
                if (TryTake(operation, due) is { } received)
                {
                    return received;
                }

                var wait = ThrowIfLost(operation, due, started);
                var waitStart = Stopwatch.GetTimestamp();
                Monitor.Wait(_gate, wait);
                Waited += Stopwatch.GetElapsedTime(waitStart);
            }
        }
    }

    /// <summary>
    /// Returns the next message of an operation without waiting. Null if none is queued. Doesn't report lost peers; <see cref="Take"/> does.
    /// </summary>
    /// <exception cref="OperationCanceledException">The call was cancelled.</exception>
    public (int From, PeerMessage Message)? TryTake(Operation operation, ReadOnlySpan<int> due)
    {
        lock (_gate)
        {
            _abort.ThrowIfCancellationRequested();
            for (var from = 0; from < _peers.Length; from++)
            {
                if (TryTake(_peers[from], operation, due[from]) is { } message)
                {
                    return (from, message);
                }
            }

            return null;
        }
    }

    /// <summary>Throws like <see cref="Take"/>, but neither waits nor takes a message.</summary>
    public void CheckPeers(Operation operation, ReadOnlySpan<int> due, long started)
    {
        lock (_gate)
        {
            _abort.ThrowIfCancellationRequested();
            _ = ThrowIfLost(operation, due, started);
        }
    }

    public void Dispose()
    {
        lock (_gate)
        {
            State = MailboxState.Closed;
            foreach (var peer in _peers)
            {
                while (peer.Messages.TryDequeue(out var message))
                {
                    message.Payload?.Release();
                }

                peer.Room?.TrySetResult();
            }
        }

        // Don't dispose the cancellation source: streams still use its token. The source has no timer, so it holds no resources.
        _closed.Cancel();
        _notifyOnAbort.Dispose();
    }

    private static long SizeOf(PeerMessage message) => MessageOverhead + (message.Payload?.Length ?? 0);

    private static PeerMessage? TryTake(Peer peer, Operation operation, int due)
    {
        if (!peer.Messages.TryPeek(out var message))
        {
            return null;
        }

        if (message.Operation != operation)
        {
            // The peer may already be in the next operation. That's an error if the peer
            // still owes messages for this operation, because messages arrive in order.
            if (message.Operation < operation || due > 0)
            {
                peer.Failure ??= $"it sent a message of {message.Operation} out of turn";
            }

            return null;
        }

        peer.Messages.Dequeue();
        peer.QueuedBytes -= SizeOf(message);
        if (peer.Room is { } room && peer.QueuedBytes < QueueLimit / 2)
        {
            // This resumes the peer's paused stream, so measure its silence from now on.
            peer.LastSeen = Stopwatch.GetTimestamp();
            peer.Room = null;
            room.TrySetResult();
        }

        return message;
    }

    /// <summary>Throws if a peer is lost. Otherwise returns the time until the next check, at most about a second.</summary>
    private TimeSpan ThrowIfLost(Operation operation, ReadOnlySpan<int> due, long started)
    {
        var wait = TimeSpan.FromSeconds(1);
        var now = Stopwatch.GetTimestamp();
        for (var rank = 0; rank < _peers.Length; rank++)
        {
            if (rank == Rank)
            {
                continue;
            }

            var peer = _peers[rank];
            var status = new PeerStatus(
                peer.Failure,
                peer.Left,
                due[rank],
                peer.LastSeen is { } lastSeen ? Stopwatch.GetElapsedTime(lastSeen, now) : null,
                Stopwatch.GetElapsedTime(_joined, now),
                Stopwatch.GetElapsedTime(Math.Max(started, _progressed), now),
                Unread: peer.InProcess || peer.Room is not null
            );
            var (lost, recheckIn) = PeerHealth.Check(status, _timeouts);
            if (lost is not null)
            {
                var waited = Stopwatch.GetElapsedTime(started, now).TotalSeconds;
                throw new PeerLostException(
                    rank,
                    Quorum.Members[rank],
                    $"Lost {Quorum.Members[rank]} (rank {rank} of {Quorum}): {lost.TrimEnd('.')}. {Quorum.Members[Rank]} (rank {Rank}) waited {waited:0.0} s in {operation} "
                        + $"for {due[rank]} of its messages."
                );
            }

            wait = recheckIn < wait ? recheckIn : wait;
        }

        return wait + TimeSpan.FromMilliseconds(1);
    }

    private void NotifyWaiters()
    {
        lock (_gate)
        {
            Monitor.PulseAll(_gate);
        }
    }

    private sealed class Peer
    {
        public Queue<PeerMessage> Messages { get; } = new();

        public required bool InProcess { get; init; }

        public long QueuedBytes { get; set; }

        public TaskCompletionSource? Room { get; set; }

        public long? LastSeen { get; set; }

        public PeerStreams Streams { get; } = new();

        public bool Left { get; set; }

        public string? Failure { get; set; }
    }
}
