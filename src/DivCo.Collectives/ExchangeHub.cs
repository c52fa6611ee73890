using System.Diagnostics;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Exchange.V1;
using Grpc.Core;

namespace DivCo.Collectives;

/// <summary>
/// The connections between the ranks (workers) of this process and their peers. Ranks of the same process exchange messages in memory, and ranks of
/// different processes over gRPC. For each trial, the hub knows the newest quorum: the workers that train the trial together. The hub refuses streams
/// of older quorums, and counts them. It doesn't read a stream of a newer quorum until the receiving rank has joined this quorum too.
/// </summary>
public sealed class ExchangeHub
{
    private readonly Lock _gate = new();
    private readonly StateOffers _offers = new();
    private readonly RecentTrials<Mailbox[]> _mailboxesOfTrial = new(mailboxes =>
        mailboxes.Any(mailbox => mailbox.State == MailboxState.Open)
    );
    private readonly RecentTrials<string> _identities = new(_ => false, limit: 4096);
    private TaskCompletionSource _joined = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _staleStreams;
    private int _parkedStreams;

    /// <summary>Longest time that a stream waits for the receiving rank to join the quorum.</summary>
    public TimeSpan ParkTimeout { get; init; } = TimeSpan.FromSeconds(60);

    /// <summary>Maximum number of streams that wait for the receiving rank to join.</summary>
    public int MaxParkedStreams { get; init; } = 256;

    /// <summary>The TLS options. If null, connections to https addresses fail.</summary>
    public ExchangeTls? Tls { get; init; }

    /// <summary>The key that this process sends to peers. Null if peers don't require a key.</summary>
    public ExchangeKey? Key { get; init; }

    /// <summary>Fault injection for tests; null in production.</summary>
    public ScriptedKill? Kill { get; init; }

    /// <summary>Number of streams and requests that this process has refused because their quorum was outdated.</summary>
    public long StaleStreams => Interlocked.Read(ref _staleStreams);

    /// <summary>Number of streams that wait for the receiving rank to join.</summary>
    public int ParkedStreams => Volatile.Read(ref _parkedStreams);

    /// <summary>Notes which trial has an id now. If another one had it, the hub forgets that trial's quorums, so the epochs can begin again.</summary>
    public void NoteIdentity(string trialId, string identity)
    {
        lock (_gate)
        {
            var known = _identities.Get(trialId);
            if (known == identity)
            {
                return;
            }

            _identities.Set(trialId, identity);
            if (known is not null)
            {
                _mailboxesOfTrial.Remove(trialId);
                _offers.Forget(trialId);
            }
        }
    }

    /// <summary>Joins a quorum as one of its ranks. Each rank can join only once. Returns immediately; peers may join later.</summary>
    /// <param name="quorum">The quorum to join. From now on, the hub refuses streams of the trial's older quorums.</param>
    /// <param name="rank">The rank to join as.</param>
    /// <param name="timeouts">Time limits for waiting for peers.</param>
    /// <param name="abort">Cancels all waits of the communicator, which then throw <see cref="OperationCanceledException"/>.</param>
    /// <exception cref="InvalidOperationException">
    /// This process has already joined a newer quorum of the trial, or a different quorum with the same epoch. Also thrown if this rank has already
    /// joined.
    /// </exception>
    public Communicator Join(Quorum quorum, int rank, ExchangeTimeouts timeouts, CancellationToken abort)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(rank);
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(rank, quorum.Size);

        Mailbox[] mailboxes;
        TaskCompletionSource joined;
        lock (_gate)
        {
            mailboxes = MailboxesOf(quorum);
            if (mailboxes[rank].State != MailboxState.Awaited)
            {
                throw new InvalidOperationException(
                    $"Rank {rank} has already joined {quorum}; a rank can join an epoch only once."
                );
            }

            mailboxes[rank].Open(timeouts, abort);
            joined = _joined;
            _joined = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        }

        joined.SetResult();
        var links = new IPeerLink?[quorum.Size];
        for (var peer = 0; peer < links.Length; peer++)
        {
            if (peer != rank)
            {
                links[peer] =
                    quorum.Addresses[peer] == quorum.Addresses[rank]
                        ? new LocalPeerLink(quorum, rank, mailboxes[peer])
                        : new GrpcPeerLink(mailboxes[rank], peer, timeouts, new PeerDialer(Tls, Key));
            }
        }

        return new Communicator(mailboxes[rank], links, timeouts, Kill);
    }

    /// <summary>
    /// Offers the training state of a worker of this process to the members of a quorum. They can copy the state until the returned object is
    /// disposed. Disposing cancels running transfers, and waits until none of them reads the state any more. If that takes too long, disposing throws
    /// <see cref="TimeoutException"/>.
    /// </summary>
    /// <exception cref="InvalidOperationException">
    /// This process has already joined this quorum of the trial, or a later one. Also thrown if it has already offered a state for such a quorum.
    /// </exception>
    public IDisposable OfferState(string trialId, uint epoch, StateOffer offer) =>
        FindNewestJoinedEpoch(trialId) is { } joined && joined >= epoch
            ? throw new InvalidOperationException(
                $"Can't offer a state for quorum {epoch} of {trialId}: this process trains in quorum {joined}."
            )
            : _offers.Offer(trialId, epoch, offer);

    /// <summary>
    /// Starts copying the training state that another worker offers with <see cref="OfferState"/>. Blocks until that worker answers. Retries while
    /// the worker hasn't made its offer yet. If the worker belongs to this process, the state is read directly from memory.
    /// </summary>
    /// <param name="source">Device id of the other worker.</param>
    /// <param name="address">The exchange address of the other worker's process.</param>
    /// <param name="timeouts">
    /// Longest waits for the other worker: <see cref="ExchangeTimeouts.Peer"/> while it's unreachable or silent,
    /// and <see cref="ExchangeTimeouts.Join"/> until it makes its offer.
    /// </param>
    /// <param name="abort">Cancels this call and later reads of the stream, which then throw <see cref="OperationCanceledException"/>.</param>
    /// <returns>The state, with the length that the other worker announces. Disposing the stream ends the transfer, complete or not.</returns>
    /// <exception cref="PeerLostException">The other worker is gone or silent, or doesn't offer this state. The message has the reason.</exception>
    public Stream FetchState(
        string trialId,
        uint epoch,
        string source,
        Uri address,
        ExchangeTimeouts timeouts,
        CancellationToken abort
    )
    {
        var request = new FetchStateRequest
        {
            TrialId = trialId,
            Epoch = epoch,
            Source = source,
        };
        var chunks = _offers.Open(request, FindNewestJoinedEpoch(trialId)).Chunks
            ?? StateFetch.Read(request, address, timeouts, new PeerDialer(Tls, Key), abort);
        return new StateStream(chunks, request, address, abort);
    }

    /// <summary>Returns the chunks of the state that another process requests.</summary>
    /// <exception cref="RpcException">NOT_FOUND: the state isn't offered yet. FAILED_PRECONDITION: the quorum or its offer has ended.</exception>
    internal IEnumerable<StateChunk> OpenState(FetchStateRequest request)
    {
        var (chunks, refusal) = _offers.Open(request, FindNewestJoinedEpoch(request.TrialId));
        if (refusal.StatusCode == StatusCode.FailedPrecondition)
        {
            CountStale();
        }

        return chunks ?? throw new RpcException(refusal);
    }

    /// <summary>Returns the mailbox that a peer's stream delivers to. Waits until the mailbox's rank has joined the quorum.</summary>
    /// <exception cref="RpcException">
    /// FAILED_PRECONDITION: the quorum is outdated. ABORTED: the rank didn't join in time. RESOURCE_EXHAUSTED: too many streams are already
    /// waiting.
    /// </exception>
    internal async Task<Mailbox> AdmitAsync(PeerMessage hello, CancellationToken cancellation)
    {
        if (Admit(hello, out var next, out _) is { } open)
        {
            return open;
        }

        if (Interlocked.Increment(ref _parkedStreams) > MaxParkedStreams)
        {
            Interlocked.Decrement(ref _parkedStreams);
            throw new RpcException(
                new Status(
                    StatusCode.ResourceExhausted,
                    $"{MaxParkedStreams} streams are already waiting for their ranks"
                )
            );
        }

        ExchangeTelemetry.ChangeParkedStreams(+1);
        try
        {
            var parked = Stopwatch.GetTimestamp();
            while (true)
            {
                var left = ParkTimeout - Stopwatch.GetElapsedTime(parked);
                await next.WaitAsync(left > TimeSpan.Zero ? left : TimeSpan.Zero, cancellation);
                if (Admit(hello, out next, out _) is { } opened)
                {
                    return opened;
                }
            }
        }
        catch (TimeoutException)
        {
            // The peer's channel would turn DEADLINE_EXCEEDED into a cancellation, and drop the reason.
            _ = Admit(hello, out _, out var reason);
            throw new RpcException(
                new Status(StatusCode.Aborted, $"waited {ParkTimeout.TotalSeconds:0.###} s: {reason}")
            );
        }
        finally
        {
            ExchangeTelemetry.ChangeParkedStreams(-1);
            Interlocked.Decrement(ref _parkedStreams);
        }
    }

    private void CountStale()
    {
        Interlocked.Increment(ref _staleStreams);
        ExchangeTelemetry.CountRefusedStream();
    }

    private Mailbox? Admit(PeerMessage hello, out Task nextJoin, out string reason)
    {
        lock (_gate)
        {
            nextJoin = _joined.Task;
            var mailboxes = _mailboxesOfTrial.Get(hello.TrialId);
            (var admission, reason) = StreamAdmission.Decide(hello, mailboxes?[0].Quorum, rank =>
                mailboxes![rank].State
            );
            switch (admission)
            {
                case Admission.Admit:
                    return mailboxes![hello.ToRank];
                case Admission.Park:
                    return null;
                case Admission.Stale:
                    CountStale();
                    throw new RpcException(new Status(StatusCode.FailedPrecondition, reason));
                case Admission.Invalid:
                    throw new RpcException(new Status(StatusCode.InvalidArgument, reason));
                default:
                    throw new UnreachableException($"{admission} has no case");
            }
        }
    }

    private uint? FindNewestJoinedEpoch(string trialId)
    {
        lock (_gate)
        {
            return _mailboxesOfTrial.Get(trialId)?[0].Quorum.Epoch;
        }
    }

    private Mailbox[] MailboxesOf(Quorum quorum)
    {
        if (_mailboxesOfTrial.Get(quorum.TrialId) is { } known)
        {
            var newest = known[0].Quorum;
            if (newest.Equals(quorum))
            {
                return known;
            }

            if (quorum.Epoch <= newest.Epoch)
            {
                throw new InvalidOperationException($"Can't join {quorum}: this process is already in {newest}.");
            }
        }

        Mailbox[] mailboxes = [.. Enumerable.Range(0, quorum.Size).Select(rank => new Mailbox(quorum, rank))];
        _mailboxesOfTrial.Set(quorum.TrialId, mailboxes);
        return mailboxes;
    }
}
