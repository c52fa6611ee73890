using DivCo.Cluster.Devices;

namespace DivCo.Cluster.Trials;

/// <summary>
/// The progress of a trial that has devices, and pure functions that decide whether it's stalled. <see cref="StallWatch"/> only watches a worker
/// within one quorum. This watch covers the rest: quorums that don't form, and quorums that keep failing before they get any further.
/// </summary>
/// <param name="Patience">The limit of <see cref="StallWatch"/>. Both report a stall after half of it.</param>
internal sealed record ProgressWatch(TimeSpan Patience)
{
    /// <summary>The most that the time between two decisions counts. If more has passed, the process was suspended.</summary>
    private static readonly TimeSpan _longestTick = TimeSpan.FromSeconds(15);

    /// <summary>The most updates that a worker has reached. Steps that a trial repeats are no progress.</summary>
    private long Furthest { get; init; }

    /// <summary>True if the current quorum has raised <see cref="Furthest"/>.</summary>
    private bool HasProgressed { get; init; }

    /// <summary>The time since the current quorum began to form.</summary>
    private TimeSpan Current { get; init; }

    /// <summary>The time of the quorums that have failed without progress, since the last progress.</summary>
    private TimeSpan Wasted { get; init; }

    /// <summary>Why the last of those quorums has failed. Null if there is none.</summary>
    private string? Failure { get; init; }

    /// <summary>The last progress that a worker has shown while it read its images. Null if there is none.</summary>
    private string? Reading { get; init; }

    /// <summary>The time in which the trial has neither reached the device pool nor received a report.</summary>
    private TimeSpan WithoutPool { get; init; }

    /// <summary>The time after which the trial is reported as stalled. Null if it isn't stalled.</summary>
    private TimeSpan? Exceeded { get; init; }

    /// <param name="state">The trial's state before the decision.</param>
    /// <param name="elapsed">Time since the last decision.</param>
    public ProgressWatch Next(TrialState state, TrialView view, TrialDecision decision, TimeSpan elapsed)
    {
        if (state.Phase != TrialPhase.Running || view.Quorum is not { } quorum || IsExcused(view, decision))
        {
            return this with { Current = TimeSpan.Zero, WithoutPool = TimeSpan.Zero, Exceeded = null };
        }

        if (decision is { IsWaiting: true, IsShort: false } && decision.Reason != Reading)
        {
            return new(Patience) { Furthest = Furthest, Reading = decision.Reason };
        }

        var updates = quorum.FindUpdates(state.Quorum);
        var next = this with { Current = Current + Cap(elapsed), WithoutPool = TimeSpan.Zero };
        if (updates > Furthest)
        {
            next = new(Patience) { Furthest = updates.Value, HasProgressed = true };
        }

        if (decision.Cause is { } cause and not QuorumCause.First)
        {
            next = next.EndQuorum(cause, DescribeBrokenLink(state.Quorum, quorum) ?? decision.State.Quorum.Reason);
        }

        // A quorum that repeats lost steps only counts if it fails too.
        var isRepeating = updates is not null && decision.Cause is null;
        var waited = next.Wasted + (isRepeating ? TimeSpan.Zero : next.Current);
        var limit = next.FindLimit(state, decision);
        return next with { Exceeded = waited >= limit ? limit : null };
    }

    /// <summary>Counts a turn in which the trial couldn't decide anything, because the device pool didn't answer.</summary>
    /// <param name="hasReported">True if the workers have reported further steps since the last turn.</param>
    public ProgressWatch MissPool(bool hasReported, TimeSpan elapsed)
    {
        var waited = hasReported ? TimeSpan.Zero : WithoutPool + Cap(elapsed);
        return this with { WithoutPool = waited, Exceeded = waited >= Patience / 2 ? Patience / 2 : null };
    }

    /// <summary>Adds a stall to the trial's status. Until the limit, only adds why the last quorum has failed.</summary>
    public TrialDecision Explain(TrialDecision decision)
    {
        if (decision.Blocker is not null || decision.State.Phase != TrialPhase.Running)
        {
            return decision;
        }

        var reason = decision.Reason == "" ? decision.State.Reason : decision.Reason;
        if (Exceeded is { } limit)
        {
            var cause = Failure switch
            {
                _ when WithoutPool > TimeSpan.Zero =>
                    "it can't reach the device pool; check the network between the servers",
                not null when !decision.IsShort => Failure,
                _ => reason,
            };
            var text = $"has made no progress for more than {limit.TotalSeconds:0} s: {cause}";

            // The time until now mostly counts as preparing, so none of it must move.
            return decision with
            {
                Blocker = new(text) { StalledFor = TimeSpan.Zero },
            };
        }

        return Failure is null || reason.Contains(Failure, StringComparison.Ordinal)
            ? decision
            : decision with
            {
                Reason = $"{reason}; the last try made no progress: {Failure}",
            };
    }

    private static TimeSpan Cap(TimeSpan elapsed) => elapsed < _longestTick ? elapsed : _longestTick;

    /// <summary>Returns true while workers can't write, and while other trials have the missing devices.</summary>
    private static bool IsExcused(TrialView view, TrialDecision decision) =>
        decision.IsShort ? view.Wait is WaitCause.Turn or WaitCause.Limit : decision.Blocker is { StalledFor: null };

    /// <summary>Names both addresses, because each worker connects to the other one. Null if no worker has lost a peer on another live server.</summary>
    private static string? DescribeBrokenLink(QuorumState state, QuorumView view) =>
        (
            from member in state.Members
            from peer in view.GetPresentDevices()
            where view.FindReport(member, state.Epoch)?.LostPeer == peer.Id && member.Silo != peer.Silo
            let ends = new[] { member, peer }.OrderBy(device => device.Id, StringComparer.Ordinal)
            let names = string.Join(" and ", ends.Select(device => $"{device.Id} at {device.Exchange.Authority}"))
            select $"{names} can't reach each other; check these ports, or cordon one of the servers"
        ).FirstOrDefault();

    private ProgressWatch EndQuorum(QuorumCause cause, string failure)
    {
        var next = this with { HasProgressed = false, Current = TimeSpan.Zero };
        var isRoutine = cause is QuorumCause.Join or QuorumCause.Leave;
        return isRoutine || HasProgressed ? next : next with { Wasted = Wasted + Current, Failure = failure };
    }

    /// <summary>Null if only the workers can tell a hang from a slow step.</summary>
    private TimeSpan? FindLimit(TrialState state, TrialDecision decision)
    {
        if (Failure is not null || decision.IsShort)
        {
            return Patience / 2;
        }

        return state.Quorum.Phase == QuorumPhase.Running ? null : QuorumTimeouts.Default.Sync;
    }
}
