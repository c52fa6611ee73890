namespace DivCo.Cluster.Tests.Trials.Model;

/// <summary>Invariants that must hold in every reachable state.</summary>
internal static class QuorumInvariants
{
    /// <summary>Checks that a worker no longer commits updates of an old quorum epoch once it has agreed to a newer one.</summary>
    public static void CheckCommit(ModelState state, ModelWorker worker, ModelThread thread)
    {
        if (thread.Epoch < worker.Answered)
        {
            state.Violation ??=
                $"{worker.Device.Id} commits update {thread.Updates} of epoch {thread.Epoch} after it answered for epoch {worker.Answered}";
        }
    }

    public static void CheckStart(ModelState state, ModelWorker worker, uint epoch, int members, ModelOptions options)
    {
        var who = $"{worker.Device.Id} starts epoch {epoch}";
        var holds = worker.Holds!.Value;
        var commit = worker.Participant.Commit!;

        // 1. The worker's state contains every update exactly once, and as many as the worker
        // reports. So no sample was lost or used twice, and the state isn't a mix of two states.
        if (!History.IsWhole(holds, commit.Updates))
        {
            state.Violation ??=
                $"{who} at {commit} with the history {History.Sha256(holds)}, which is not every update once";
            return;
        }

        // 2. All members of a quorum start from the same state, and agree on who the members are.
        var started = epoch < state.Started.Length ? state.Started[epoch] : null;
        if (started is { } first)
        {
            if (first != (holds, (int)commit.Updates, members))
            {
                state.Violation ??=
                    $"{who} at update {commit.Updates} with {History.Sha256(holds)} on {members:b}, another member started it at "
                    + $"update {first.Updates} with {History.Sha256(first.Holds)} on {first.Members:b}";
            }

            return;
        }

        // 3. No member has a newer state than the one from which the quorum starts. So every update that a surviving member has committed is kept.
        foreach (var member in state.Workers)
        {
            if (
                (members & (1 << member.Index)) != 0
                && member.Answered == epoch
                && member.AnsweredCommit is { } answered
                && answered.IsAheadOf(commit)
            )
            {
                state.Violation ??= $"{who} at {commit}, but {member.Device.Id} had answered that it holds {answered}";
            }
        }

        // 4. The worker's history begins with the complete history of the last checkpoint on disk. A late command
        // can start a worker of a quorum before that checkpoint's. That's harmless: its results have a lower epoch, and never count.
        if (epoch >= state.Checkpoint.Commit.Epoch && !History.IsBeginningOf(state.Durable, holds))
        {
            state.Violation ??=
                $"{who} with {History.Sha256(holds)}, which does not continue the durable checkpoint {History.Sha256(state.Durable)}";
        }

        // 5. If the workers of two quorums train at the same time, only one quorum's updates are kept. So in every
        // history, the updates of a quorum directly follow the state from which that quorum started.
        if (options.BitsDependOnEpoch && !IsOneLine(state, holds))
        {
            state.Violation ??=
                $"{who} with {History.Sha256(holds)}, in which the commits of an epoch do not follow what it started from";
        }

        var next = new (ulong, int, int)?[Math.Max(state.Started.Length, (int)epoch + 1)];
        state.Started.CopyTo(next, 0);
        next[epoch] = (holds, (int)commit.Updates, members);
        state.Started = next;
    }

    private static bool IsOneLine(ModelState state, ulong history)
    {
        while (history != 0)
        {
            var epoch = history & 15;
            while (history != 0 && (history & 15) == epoch)
            {
                history >>= 8;
            }

            // Epoch 1 began before the search, so its first state isn't recorded.
            if (epoch > 1 && state.Started[epoch]?.Holds != history)
            {
                return false;
            }
        }

        return true;
    }
}
