using System.Diagnostics;
using DivCo.Children;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Training;
using DivCo.Platform;

namespace DivCo.Loops;

/// <summary>
/// The children of a step on one device. With a <see cref="Seat"/>, each is one of several shards, and this class runs their collectives: see
/// <c>divco/_child/training/exchange/link.py</c>. Without one, there is a single child that needs no others.
/// </summary>
/// <remarks>The children take turns from one collective to the next, so together they use one device. One thread at a time may use the group.</remarks>
internal sealed class ShardGroup : IDisposable
{
    private readonly List<PythonChild> _children = [];
    private readonly ShardWindows? _windows;
    private readonly RankMessages? _messages;
    private readonly StepRecording? _recording;

    public ShardGroup(PythonChild only) => _children.Add(only);

    /// <summary>Starts a child for each shard of a seat.</summary>
    /// <inheritdoc cref="PythonChild.Start" path="/exception"/>
    public ShardGroup(ShardSeat seat, ChildHost host, CancellationToken cancel)
    {
        Seat = seat;
        _recording = host.Recording;
        _windows = new(seat);
        _messages = seat.Communicator is null ? null : new(seat.Communicator, () => Step);

        // Progress in any shard counts for all, because they may wait for it at a barrier.
        if (ComputeCounter.Current is { } counter)
        {
            seat.Communicator?.PeerProgressed = counter.Increment;
        }

        try
        {
            foreach (var shard in Enumerable.Range(seat.Own.Start, seat.Own.Count))
            {
                _children.Add(PythonChild.Start(host with { Recording = shard == 0 ? host.Recording : null }, cancel));
            }
        }
        catch
        {
            Dispose();
            throw;
        }
    }

    public ShardSeat? Seat { get; }

    public IReadOnlyList<PythonChild> Children => _children;

    /// <summary>The shard of each child.</summary>
    public IEnumerable<int> OwnShards => Enumerable.Range(Seat?.Own.Start ?? 0, _children.Count);

    /// <summary>True if the first child is shard 0.</summary>
    public bool Leads => Seat is not { Rank: > 0 };

    /// <summary>True if no child answers any more.</summary>
    public bool HasEnded { get; private set; }

    /// <summary>Number of completed steps, which numbers the collectives.</summary>
    public int Step { get; set; }

    /// <summary>Null unless the children use the direct route.</summary>
    public RouteSettings? Route { get; set; }

    /// <summary>Makes the children the ranks of their process group, before they create the step.</summary>
    public void Join()
    {
        foreach (var (child, shard, window) in _children.Zip(OwnShards, _windows?.Files ?? []))
        {
            child.Call(new SetupRole.Join(window.Handle, shard, Seat!.Shards, SharesDevice: _children.Count > 1));
        }
    }

    /// <summary>Sends each child of this device a request that has no collectives.</summary>
    public void CallEach(ChildRequest request) => _children.ForEach(child => child.Call(request));

    /// <summary>Sends each shard its request, and returns the answers of all shards. All ranks must call it.</summary>
    /// <param name="beforeCollective">Called each time before this rank waits for the others.</param>
    /// <param name="span">Lets any rank end the request early. Null if it has no span.</param>
    /// <exception cref="ChildException">A child has failed, or the shards disagree on a collective.</exception>
    /// <exception cref="PeerLostException">Another rank is lost.</exception>
    public T[] CallAll<T>(Func<int, ChildRequest<T>> requestOf, Action? beforeCollective = null, StepSpan? span = null)
        where T : class =>
        Seat is null
            ? [_children[0].Call(requestOf(0), span is null ? null : span.Poll)]
            : RequireAnswers(Run<T>(requestOf, beforeCollective, span));

    /// <summary>Like <see cref="CallAll{T}"/>, for the request of a span. If any rank wants to end it, all shards end after the same step.</summary>
    /// <inheritdoc cref="CallAll{T}" path="/exception"/>
    public TrainedSteps[] Train(StepSpan span, TrainingRole.Train request)
    {
        try
        {
            return CallAll(_ => request, span: span);
        }
        catch
        {
            // The trial's status names the step that has failed.
            Kill();
            span.Reached(OwnShards.Max(span.ReadStep));
            throw;
        }
    }

    /// <summary>Sends all shards a request without a result. All ranks must call it.</summary>
    /// <inheritdoc cref="CallAll{T}" path="/exception"/>
    public void CallAll(ChildRequest request) => Run<object>(_ => request, beforeCollective: null, span: null);

    /// <inheritdoc cref="RankMessages.Gather"/>
    public T[] Gather<T>(T own)
        where T : class => _messages?.Gather(own) ?? [own];

    /// <summary>Returns the value of rank 0. All ranks must call it.</summary>
    public T? Broadcast<T>(Func<T?> create)
        where T : class => Gather(new Turn<T>(Leads ? create() : null, Call: null))[0].Answer;

    /// <inheritdoc cref="PythonChild.Kill"/>
    public void Kill() => _children.ForEach(child => child.Kill());

    public void Dispose()
    {
        HasEnded = true;
        _children.ForEach(child => child.Dispose());
        _windows?.Dispose();
    }

    private T[] RequireAnswers<T>(T?[] answers)
        where T : class =>
        [.. answers.Select(answer => answer ?? throw _children[0].Reject("an answer has no result"))];

    private T?[] Run<T>(Func<int, ChildRequest> requestOf, Action? beforeCollective, StepSpan? span)
        where T : class
    {
        try
        {
            var requests = OwnShards.Select(requestOf).ToList();
            while (true)
            {
                var own = OwnShards
                    .Select((shard, at) => Advance<T>(_children[at], shard, requests[at], span))
                    .ToArray();
                beforeCollective?.Invoke();
                var turns = Gather(own).SelectMany(rank => rank).ToList();
                if (turns.TrueForAll(turn => turn.Call is null))
                {
                    return [.. turns.Select(turn => turn.Answer)];
                }

                var (step, waiting) = CollectiveAgreement.SelectEarliest(
                    turns.ConvertAll(turn => (turn.Step, turn.Call))
                );
                span?.Reached(step);
                if (turns.Exists(turn => turn.WantsEnd))
                {
                    span?.End();
                }

                ThrowIfRouteHasFailed(turns.ConvertAll(turn => turn.Call));
                var calls = Check(waiting);
                var result = Exchange(calls);
                _recording?.AddCollective(requests[0], calls[0].Name, result);
            }
        }
        catch
        {
            // The others are in the middle of their requests.
            HasEnded = true;
            Kill();
            throw;
        }
    }

    /// <summary>Lets a child compute until its next collective, or its answer.</summary>
    private Turn<T> Advance<T>(PythonChild child, int shard, ChildRequest request, StepSpan? span)
        where T : class
    {
        var lastProgress = Stopwatch.GetTimestamp();
        try
        {
            var reply = child.Advance<T>(request, Wait, ShareProgress);
            return new(reply.Result, reply.Collective)
            {
                Step = span?.ReadStep(shard) ?? 0,
                WantsEnd = span?.WantsEnd() == true,
            };
        }
        catch (ChildException e)
        {
            var hasHung = e.Fault is ChildFault.Crash or ChildFault.Interrupted;
            if (hasHung && Stopwatch.GetElapsedTime(lastProgress) > Route?.Deadline)
            {
                Route.Failed($"shard {shard} hung while it used that route");
            }

            throw e.InShard(shard);
        }

        void Wait()
        {
            // On the direct route, a child would wait for a lost peer for ever.
            Seat!.Communicator?.ThrowIfPeerIsLost();
            if (Seat.Shards == 1)
            {
                span?.Poll();
            }
        }

        void ShareProgress()
        {
            lastProgress = Stopwatch.GetTimestamp();
            Seat!.Communicator?.ReportProgress();
        }
    }

    private void ThrowIfRouteHasFailed(List<CollectiveCall?> calls)
    {
        if (calls.Find(call => call?.Kind == CollectiveKind.RouteFault) is { } fault)
        {
            var reason = $"shard {calls.IndexOf(fault)}, in an exchange: {ChildFinding.CleanWarning(fault.Name)}";
            Route?.Failed(reason);
            throw new ChildException(ChildFault.Crash, $"the direct route has failed in {reason}");
        }
    }

    private List<CollectiveCall> Check(List<CollectiveCall?> calls)
    {
        if (CollectiveAgreement.FindMismatch(calls) is { } mismatch)
        {
            throw new ChildException(ChildFault.Refused, mismatch);
        }

        var agreed = calls.ConvertAll(call => call!);
        return agreed.Count == Seat!.Shards && CollectiveAgreement.IsPossible(agreed)
            ? agreed
            : throw _children[0].Reject("a collective has impossible lengths");
    }

    private ReadOnlySpan<byte> Exchange(List<CollectiveCall> calls) =>
        calls[0].Kind switch
        {
            CollectiveKind.Sum => _windows!.AddUp(calls[0].Bytes, () => _messages!.Next(Operation.GradientNumber)),
            CollectiveKind.Gather => _windows!.Gather(calls.ConvertAll(call => call.Bytes), () => _messages!.Next()),
            CollectiveKind.Direct or CollectiveKind.StepEnd or CollectiveKind.RouteFault => [],
        };

    /// <summary>The point that a shard has reached.</summary>
    /// <param name="Call">Null if it has finished its request.</param>
    private sealed record Turn<T>(T? Answer, CollectiveCall? Call)
        where T : class
    {
        /// <summary>The result of <see cref="StepSpan.ReadStep"/>. 0 outside a span.</summary>
        public int Step { get; init; }

        /// <summary>The result of <see cref="StepSpan.WantsEnd"/> in the shard's rank.</summary>
        public bool WantsEnd { get; init; }
    }
}
