using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Pure functions for a trial with a range of workers. They decide how many it asks the scheduler for, and explain how many it has.
/// </summary>
internal static class TrialGrowth
{
    /// <summary>Returns the trial's next choice. It equals the present one if there is nothing to change.</summary>
    /// <param name="taker">The trial that gets the surplus devices. Null if there is none.</param>
    public static GrowthState Next(TrialState state, QuorumView view, string? taker)
    {
        var growth = state.Growth;
        var min = state.Size.Min;
        if (growth.IsOver || min == state.MostWorkers)
        {
            return growth;
        }

        var members = state.Quorum.Members.Count;
        if (Math.Max(members, view.Leased.Count) > min && FindTrouble(state, view) is { } trouble)
        {
            return Explain(growth, min, $"with more, {trouble}") with { Most = min, IsOver = true };
        }

        if (state.Quorum.Phase != QuorumPhase.Running || view.Stop)
        {
            return growth;
        }

        var kept = state.Quorum.Members.Count(member => !view.Surplus.Contains(member.Id));
        if (kept < members)
        {
            // Members on a cordoned server may be replaced instead.
            return kept < view.Leased.Count - view.Surplus.Count
                ? growth
                : Explain(growth, kept, $"{taker ?? "the pool"} gets the others");
        }

        if (state.IsAtLastStep(view))
        {
            return state.Size.Max > members ? growth with { Most = members } : growth;
        }

        // A trial that starts with its GPUs has no change to explain.
        if (state.SpreadsOverGpus && growth.Workers == 0 && members > min)
        {
            return growth with { Workers = members };
        }

        if (members != Math.Max(growth.Workers, min))
        {
            return Explain(
                growth,
                members,
                members > growth.Workers ? "no trial ahead in the queue needs them" : "it has lost the others"
            );
        }

        // Workers that are about to join have already taken some of the room.
        var room = view.FindReport(state.Quorum.Members[0], state.Quorum.Epoch)?.Room;
        return room is null || view.Leased.Count > members ? growth : Limit(state, members, room.Value);
    }

    /// <summary>Returns true if more workers could give other weights, and the user hasn't asked for them.</summary>
    public static bool MayChangeWeights(TrialOrder order) =>
        order.Trial is { HasExact: true, Exact: false } && WorkerCount.IsOpen(order.Resources);

    /// <param name="room">The number of further workers that fit in the main memory.</param>
    private static GrowthState Limit(TrialState state, int members, int room)
    {
        var order = state.Order!;
        if (MayChangeWeights(order) && !state.SpreadsOverGpus)
        {
            return Explain(
                state.Growth,
                members,
                "with exact: false, their number may change the weights; set resources.workers"
            );
        }

        if (members + room >= state.MostWorkers)
        {
            return state.Growth with { Most = state.MostWorkers };
        }

        var most = Math.Max(members, WorkerCount.RoundDown(members + room, order.Trial));
        var limited = state.Growth with { Most = most };
        return most > members ? limited : Explain(limited, members, "the main memory has no room for more workers");
    }

    /// <summary>Returns a failure that is about to end the trial, and that its further workers may have caused. Null if there is none.</summary>
    private static string? FindTrouble(TrialState state, QuorumView view)
    {
        var quorum = state.Quorum;
        var refusal = quorum
            .Members.Select(member => view.FindReport(member, quorum.Epoch))
            .FirstOrDefault(report => report?.Phase == QuorumMemberPhase.Refused);
        return state switch
        {
            { Crashes.IsLastTry: true } when WorkerCount.IsOpen(state.Order!.Resources) => "its servers crashed",
            { Quorum.Failures: >= TrialLifecycle.MaxFailures - 1 } => "its workers failed",
            { Retries.Training.Count: >= RetryLimit.MaxTries - 1 } => "its workers failed",
            { Quorum.Phase: QuorumPhase.Syncing } when refusal is not null =>
                $"a worker couldn't join: {States.Headline(refusal.Reason)}",
            _ => null,
        };
    }

    private static GrowthState Explain(GrowthState growth, int workers, string cause) =>
        growth with
        {
            Workers = workers,
            Reason = $"uses {CountText.Format(workers, "device")}, because {cause}",
        };
}
