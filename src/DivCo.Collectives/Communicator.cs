using System.Diagnostics;
using System.Numerics;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;

namespace DivCo.Collectives;

/// <summary>
/// The collective operations of one rank in one quorum, a set of workers that train together. Only one thread may use a communicator at a time: the
/// device's own thread, or a thread that it has started and will wait for. Every call blocks until all ranks have done their part, a peer is lost, or
/// the call is cancelled. All ranks must call the same operations in the same order. After an exception, only <see cref="Dispose"/> may be called.
/// </summary>
public sealed partial class Communicator : IDisposable
{
    private static readonly TimeSpan LeaveTimeout = TimeSpan.FromSeconds(1);

    private readonly Mailbox _mailbox;
    private readonly IPeerLink?[] _links;
    private readonly ExchangeTimeouts _timeouts;
    private readonly PeerChannel _channel;
    private readonly KeyValuePair<string, object?>[] _linkTags;
    private long _started;
    private TimeSpan _whole;
    private TimeSpan _waitedBefore;
    private Activity? _span;
    private string _failure = "";
    private bool _disposed;

    /// <param name="kill">Fault injection for tests: the moment at which this process kills itself.</param>
    internal Communicator(Mailbox mailbox, IPeerLink?[] links, ExchangeTimeouts timeouts, ScriptedKill? kill = null)
    {
        _mailbox = mailbox;
        _links = links;
        _timeouts = timeouts;
        _channel = new PeerChannel(mailbox, links) { Kill = kill };
        _linkTags = Array.ConvertAll(links, link => ExchangeTelemetry.CreateLinkTag(link?.Name ?? ""));
    }

    /// <summary>Number of this rank: the index of its device among the members of the quorum.</summary>
    public int Rank => _mailbox.Rank;

    /// <summary>The id of this rank's device.</summary>
    public string Device => _channel.Device;

    /// <summary>Number of ranks.</summary>
    public int Size => Quorum.Size;

    public Quorum Quorum => _mailbox.Quorum;

    /// <summary>The latest collective. The next one must be greater.</summary>
    public Operation LastOperation => _channel.Operation;

    /// <summary>Time spent in collectives so far.</summary>
    public ExchangeTime Time => new(_whole, _mailbox.Waited);

    /// <summary>
    /// True to record a tracing span for each collective, as a child of the current span. Callers enable this for a sample of the steps.
    /// </summary>
    public bool IsTraced { get; set; }

    /// <summary>Called on any thread when a peer calls <see cref="ReportProgress"/>. Must not block.</summary>
    public Action PeerProgressed
    {
        get => _mailbox.PeerProgressed;
        set => _mailbox.PeerProgressed = value;
    }

    /// <summary>Fault injection for tests; null in production.</summary>
    public ScriptedKill? Kill => _channel.Kill;

    /// <summary>
    /// Adds up the buffers of all shards of all ranks, along a fixed binary tree over the shard indices.
    /// So the result has the same bits for any number of ranks and any distribution of the shards.
    /// </summary>
    /// <typeparam name="T">float or double.</typeparam>
    /// <param name="operation">Identifies the collective. Must be greater than in the previous call.</param>
    /// <param name="own">
    /// The sums of this rank's shards, in order, by node of the tree, as far as the tree allows to add them. Empty for a node whose shards contribute
    /// nothing. They aren't copied. No thread reads them after the call, even if it throws.
    /// </param>
    /// <param name="totalShards">Number of shards of all ranks together. Must be the same on all ranks.</param>
    /// <param name="result">Receives the sum. Must be as long as the sums in <paramref name="own"/>, and may be one of them. Undefined after an exception.</param>
    /// <param name="ranks">
    /// The only ranks that make this call, each with the range of its <paramref name="own"/>. These must cover all shards, in order. Null for all ranks.
    /// </param>
    /// <param name="progress">Null if the sums are complete, and the result is only needed at the end.</param>
    /// <exception cref="PeerLostException">A peer left, went silent, or sent something invalid.</exception>
    /// <exception cref="OperationCanceledException">The call was cancelled.</exception>
    /// <exception cref="InvalidOperationException">No shard of any rank contributed (then all ranks throw), or an earlier call failed.</exception>
    /// <exception cref="ArgumentException">The shards, the length or the operation are invalid.</exception>
    public void AllReduce<T>(
        Operation operation,
        IReadOnlyList<(TreeNode Node, Memory<T> Sum)> own,
        int totalShards,
        Span<T> result,
        IReadOnlyList<(int Rank, ShardRange Shards)>? ranks = null,
        SumProgress? progress = null
    )
        where T : unmanaged, INumber<T>
    {
        ranks ??= [.. Enumerable.Range(0, Size).Select(rank => (rank, ShardRanges.For(totalShards, Size, rank)))];
        var shards = ranks.Single(each => each.Rank == Rank).Shards;
        var length = result.Length;
        if (
            !own.Select(each => each.Node).SequenceEqual(ReductionTree.Decompose(shards))
            || own.Any(each => !each.Sum.IsEmpty && each.Sum.Length != length)
        )
        {
            throw new ArgumentException(
                $"own: expected {shards} with {length} elements for rank {Rank} of {Size}.",
                nameof(own)
            );
        }

        Begin(Collective.AllReduce, operation);
        try
        {
            new AllReduce<T>(_channel, totalShards, length, ranks, progress).Run(own, result);
            End(Collective.AllReduce);
        }
        catch (Exception exception)
        {
            Fail(exception);
            throw;
        }
    }

    /// <summary>
    /// Sends the feature rows of each slice of the batch to all ranks that hold a shard of the slice, because the contrastive loss compares
    /// all rows of a slice. Sends nothing for a slice whose shards are all on one rank. So with one shard per slice, nothing is sent at all.
    /// </summary>
    /// <param name="operation">Identifies the collective. Must be greater than in the previous call.</param>
    /// <param name="grid">The shards of all ranks.</param>
    /// <param name="ownRows">The feature rows of each shard of this rank, by shard index.</param>
    /// <param name="lengthOf">Returns the number of elements in the rows of a shard. Must give the same results on all ranks.</param>
    /// <returns>
    /// The feature rows of all shards of this rank's slices, by shard index. The rows of
    /// this rank's own shards are the arrays in <paramref name="ownRows"/>, not copies.
    /// </returns>
    /// <exception cref="PeerLostException">A peer left, went silent, or sent something invalid.</exception>
    /// <exception cref="OperationCanceledException">The call was cancelled.</exception>
    /// <exception cref="ArgumentException">The rows of a shard are missing, or have the wrong length.</exception>
    public IReadOnlyDictionary<int, float[]> GatherSlices(
        Operation operation,
        ShardGrid grid,
        IReadOnlyDictionary<int, float[]> ownRows,
        Func<int, int> lengthOf
    )
    {
        var gather = new Gather<float>(_channel);
        var own = ShardRanges.For(grid.Count, Size, Rank);
        foreach (var slice in Enumerable.Range(own.Start, own.Count).Select(grid.SliceOf).Distinct())
        {
            var shards = Enumerable.Range(grid.Slice(slice).Start, grid.Negatives);
            int[] holders = [.. shards.Select(OwnerOf).Distinct()];
            foreach (var shard in shards)
            {
                gather.Add(shard, OwnerOf(shard), holders, lengthOf(shard), ownRows.GetValueOrDefault(shard));
            }
        }

        return Run(Collective.GatherSlices, operation, gather.Run);

        int OwnerOf(int shard) => ShardRanges.OwnerOf(grid.Count, Size, shard);
    }

    /// <summary>Sends this rank's record, a sequence of bytes, to all ranks. Returns the records of all ranks.</summary>
    /// <param name="operation">Identifies the collective. Must be greater than in the previous call.</param>
    /// <param name="own">The record of this rank.</param>
    /// <param name="lengthOf">
    /// Returns the length in bytes of a rank's record. Must give the same results on all ranks. An empty record isn't sent.
    /// </param>
    /// <returns>The records by rank.</returns>
    /// <exception cref="PeerLostException">A peer left, went silent, or sent something invalid.</exception>
    /// <exception cref="OperationCanceledException">The call was cancelled.</exception>
    /// <exception cref="ArgumentException">The record has the wrong length.</exception>
    public IReadOnlyList<byte[]> GatherRecords(Operation operation, byte[] own, Func<int, int> lengthOf)
    {
        var gather = new Gather<byte>(_channel);
        var ranks = Enumerable.Range(0, Size).ToArray();
        Array.ForEach(ranks, rank => gather.Add(rank, owner: rank, readers: ranks, lengthOf(rank), own));
        var records = Run(Collective.GatherRecords, operation, gather.Run);
        return Array.ConvertAll(ranks, rank => records[rank]);
    }

    /// <summary>
    /// Waits for a collective whose bytes take another route, and watches the peers meanwhile. A peer that leaves counts as lost, so another
    /// collective must follow.
    /// </summary>
    /// <param name="operation">Identifies the collective. Must be greater than in the previous call.</param>
    /// <param name="start">Starts the collective, without waiting for it.</param>
    /// <param name="poll">Waits for a fraction of a second. Returns true if the collective has ended.</param>
    /// <exception cref="PeerLostException">A peer left or went silent.</exception>
    /// <exception cref="OperationCanceledException">The call was cancelled.</exception>
    public void Supervise(Operation operation, Action start, Func<bool> poll)
    {
        Begin(Collective.Direct, operation);
        try
        {
            Kill?.TriggerAt(Device, operation, KillPhase.BeforeSend);
            start();
            Kill?.TriggerAt(Device, operation, KillPhase.AfterFirstChunk);
            while (!poll())
            {
                _mailbox.CheckPeers(operation, due: [.. Enumerable.Repeat(1, Size)], _started);
            }

            End(Collective.Direct);
        }
        catch (Exception exception)
        {
            Fail(exception);
            throw;
        }
    }

    /// <summary>Notifies all peers that this rank doesn't hang, which restarts the time limits of their collectives. Waits for none of them.</summary>
    public void ReportProgress()
    {
        foreach (var link in _links)
        {
            link?.Send(PeerMessage.Progress(Quorum));
        }
    }

    /// <summary>Checks the peers between two collectives. A peer that has left counts as lost, so another collective must follow.</summary>
    /// <exception cref="PeerLostException">A peer left or went silent.</exception>
    /// <exception cref="OperationCanceledException">The communicator was cancelled.</exception>
    public void ThrowIfPeerIsLost() =>
        _mailbox.CheckPeers(LastOperation, due: [.. Enumerable.Repeat(1, Size)], Stopwatch.GetTimestamp());

    /// <summary>
    /// Leaves the quorum, and waits until peers have received all sent messages, for at most <see cref="ExchangeTimeouts.Flush"/>.
    /// After a failed or cancelled call, unsent messages are dropped and the peers receive the reason immediately.
    /// </summary>
    public void Dispose()
    {
        if (_disposed)
        {
            return;
        }

        _disposed = true;
        var leaving = new List<Task>();
        foreach (var link in _links)
        {
            if (link is not null)
            {
                leaving.Add(link.LeaveAsync(_failure));
            }
        }

        // This thread belongs to the device, so it may block. The tasks never fail.
        var timeout = _failure.Length == 0 || _timeouts.Flush < LeaveTimeout ? _timeouts.Flush : LeaveTimeout;
        _ = Task.WaitAll([.. leaving], timeout);
        foreach (var link in _links)
        {
            link?.Dispose();
        }

        _mailbox.Dispose();
    }

    private static string Describe(Exception exception) =>
        exception is OperationCanceledException ? "it was cancelled." : exception.Message;

    private TResult Run<TResult>(Collective kind, Operation operation, Func<TResult> collective)
    {
        Begin(kind, operation);
        try
        {
            var result = collective();
            End(kind);
            return result;
        }
        catch (Exception exception)
        {
            Fail(exception);
            throw;
        }
    }

    private void Fail(Exception exception)
    {
        _failure = Describe(exception);
        _span?.SetStatus(ActivityStatusCode.Error, _failure).Dispose();
        if (exception is PeerLostException)
        {
            ExchangeTelemetry.CountLostPeer();
        }
    }

    /// <summary>Records the duration and traffic of the collective.</summary>
    private void End(Collective collective)
    {
        var took = Stopwatch.GetElapsedTime(_started);
        var waited = _mailbox.Waited - _waitedBefore;
        _whole += took;
        ExchangeTelemetry.RecordDuration(collective, took, waited);
        var bytes = 0L;
        for (var rank = 0; rank < _linkTags.Length; rank++)
        {
            var sent = _channel.Sent[rank];
            var taken = _channel.Taken[rank];
            ExchangeTelemetry.RecordBytes(_linkTags[rank], sent, taken);
            bytes += sent + taken;
        }

        if (_span is { } span)
        {
            span.SetTag("divco.exchange.bytes", bytes).SetTag("divco.exchange.wait_s", waited.TotalSeconds).Dispose();
            _span = null;
        }
    }

    private void Begin(Collective collective, Operation operation)
    {
        ObjectDisposedException.ThrowIf(_disposed, this);
        if (_failure.Length > 0)
        {
            throw new InvalidOperationException($"This communicator can't be used after a failure: {_failure}");
        }

        if (operation <= _channel.Operation)
        {
            throw new ArgumentException(
                $"operation: {operation} was called after {_channel.Operation}; operations must increase.",
                nameof(operation)
            );
        }

        _span = IsTraced ? ExchangeTelemetry.StartSpan(collective, operation) : null;
        _waitedBefore = _mailbox.Waited;
        _started = Stopwatch.GetTimestamp();
        _channel.Begin(operation, _started);
    }
}
