using DivCo.Cluster.Devices;

namespace DivCo.Cluster.Trials;

/// <summary>A problem that makes a trial form a new quorum (set of workers).</summary>
/// <param name="LeftOut">
/// Id of a device that may have caused the problem. The next quorum leaves this device
/// out, unless the current quorum has completed an update. Null if no device is suspected.
/// </param>
/// <param name="Cause">The most severe cause among the members' problems.</param>
internal sealed record QuorumProblem(string Reason, string? LeftOut, QuorumCause Cause)
{
    /// <summary>Returns the problems of the members. Null if all of them are present, answer and report no failure.</summary>
    public static QuorumProblem? Find(QuorumState state, QuorumView view, QuorumTimeouts timeouts)
    {
        // If a member refuses to train, report only that. The other members report lost connections, but only because this member has stopped.
        if (
            state.Members.FirstOrDefault(member =>
                view.Has(member) && view.FindReport(member, state.Epoch)?.Phase == QuorumMemberPhase.Refused
            ) is
            { } unable
        )
        {
            return new QuorumProblem(
                $"{unable.Id}: {view.FindReport(unable, state.Epoch)!.Reason}",
                null,
                QuorumCause.Refused
            );
        }

        List<string>? reasons = null;
        var cause = QuorumCause.Silent;
        foreach (var member in state.Members)
        {
            if (DescribeProblem(member, state, view, timeouts) is { } problem)
            {
                (reasons ??= []).Add(problem);
                cause = (QuorumCause)Math.Min((int)cause, (int)CauseOf(member, state, view));
            }
        }

        return reasons is null
            ? null
            : new QuorumProblem(string.Join("; ", reasons), FindSuspect(state, view, timeouts), cause);
    }

    /// <summary>Returns true if a member has lost a peer before the quorum has made any update.</summary>
    public static bool IsCutOff(QuorumState state, QuorumView view) =>
        view.FindUpdates(state) is null
        && state.Members.Any(member => view.FindReport(member, state.Epoch)?.LostPeer is not null);

    private static string? DescribeProblem(Device member, QuorumState state, QuorumView view, QuorumTimeouts timeouts)
    {
        if (!view.Has(member))
        {
            return view.Avoided.Contains(member.Id)
                ? $"{member.Id} is left out, because its server can't train this trial"
                : $"{member.Id} was lost";
        }

        return view.FindReport(member, state.Epoch) switch
        {
            { Phase: QuorumMemberPhase.PeerLost or QuorumMemberPhase.Failed } report => $"{member.Id}: {report.Reason}",

            { Phase: QuorumMemberPhase.Idle, Leaving: true } => $"{member.Id} has left, because its server shuts down",

            // This worker has already taken part in the current quorum. If it's idle now, another trial has used the device in the meantime.
            { Phase: QuorumMemberPhase.Idle } =>
                $"{member.Id} served another trial in the meantime and lost the state of this one",
            _ => IsSilent(member, state, view, timeouts)
                ? $"{member.Id} has not answered for {timeouts.Silence.TotalSeconds} s"
                : null,
        };
    }

    private static QuorumCause CauseOf(Device member, QuorumState state, QuorumView view)
    {
        var phase = view.FindReport(member, state.Epoch)?.Phase;
        if (phase != QuorumMemberPhase.Failed && !view.Has(member))
        {
            return QuorumCause.Lost;
        }

        return phase switch
        {
            QuorumMemberPhase.Failed => QuorumCause.Failed,
            QuorumMemberPhase.PeerLost => QuorumCause.PeerLost,
            QuorumMemberPhase.Idle => QuorumCause.Lost,
            null
            or QuorumMemberPhase.Running
            or QuorumMemberPhase.Halting
            or QuorumMemberPhase.Halted
            or QuorumMemberPhase.Syncing
            or QuorumMemberPhase.Ready
            or QuorumMemberPhase.Completed
            or QuorumMemberPhase.Stopped
            or QuorumMemberPhase.Refused => QuorumCause.Silent,
        };
    }

    private static bool IsSilent(Device member, QuorumState state, QuorumView view, QuorumTimeouts timeouts)
    {
        var lastSeen =
            view.FindReport(member) is { } received
            && received.Report.Promised == state.Epoch
            && received.At > state.Since
                ? received.At
                : state.Since;
        return view.Now - lastSeen > timeouts.Silence;
    }

    /// <summary>
    /// Returns the member with the most broken connections, so that the next quorum forms without it. Otherwise,
    /// two members that can't reach each other would end every quorum, although both answer the trial. Never
    /// returns the member from which the others copied their state. The returned member can join again later.
    /// </summary>
    private static string? FindSuspect(QuorumState state, QuorumView view, QuorumTimeouts timeouts)
    {
        Dictionary<string, int> broken = [];
        foreach (var member in state.Members)
        {
            if (
                view.FindReport(member, state.Epoch) is { LostPeer: { } peer }
                && view.Has(member)
                && state.Members.FirstOrDefault(other => other.Id == peer) is { } suspect
                && view.Has(suspect)
                && !IsSilent(suspect, state, view, timeouts)
            )
            {
                broken[member.Id] = broken.GetValueOrDefault(member.Id) + 1;
                broken[peer] = broken.GetValueOrDefault(peer) + 1;
            }
        }

        return broken
            .Where(entry => entry.Key != state.Source?.Member?.Id)
            .OrderByDescending(entry => entry.Value)
            .ThenByDescending(entry => entry.Key, StringComparer.Ordinal)
            .Select(entry => entry.Key)
            .FirstOrDefault();
    }
}
