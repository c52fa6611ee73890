using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;

namespace DivCo.Cluster.Sweeps;

/// <summary>The pure function that says what an extension will do. The coordinator carries out no extension that it refuses.</summary>
internal static class ExtensionPlanner
{
    /// <summary>Returns the plan of a request whose spec is complete and valid, or the reason for refusing it.</summary>
    public static (ExtensionPlan? Plan, string? Refusal) Plan(
        CoordinatorState state,
        ExtendRequest request,
        Requester requester
    )
    {
        var longer = LongerTraining.Find(state.Spec!, request.Spec);
        var decided = SweepExtension.Extend(longer is null ? state : LongerTraining.Apply(state, longer), request);
        var (next, refusal) = decided.State is { } wanted
            ? OperatorHold.Apply(state, wanted, trial: null, requester)
            : decided;
        if (next is null)
        {
            return (null, refusal);
        }

        if (longer is not null && FindLengthRefusal(next, requester) is { } ofLength)
        {
            return (null, ofLength);
        }

        var plan = PlannedTraining.Create([.. state.Trials.Where(Continues)], PlannedTraining.CountNew(next));
        plan.NeedsStop = longer is not null && !state.Phase.HasEnded();
        var isIdle = plan is { NewTrials: 0, ContinuedTrials: 0 } && !next.Live().Any() && !next.ChecksKeptTrials;
        if (isIdle && longer is not null)
        {
            return (
                null,
                "no trial would train more steps, because each was deleted, stopped early or ended by its patience; submit a new sweep"
            );
        }

        if (isIdle && request.Confirm)
        {
            return (
                null,
                "confirm: the sweep has no two settings with results that are still untested; add trials first, or see its verdict with divco get"
            );
        }

        if (isIdle)
        {
            plan.Effects.Add("It trains nothing, and only changes the sweep's settings.");
        }

        if (plan.NeedsStop)
        {
            plan.Effects.Insert(0, "It stops the sweep first, and the trials save checkpoints.");
        }

        plan.Effects.AddRange(longer is null ? DescribeRest(next) : DescribeLength(state, next));
        return (plan, null);

        bool Continues(TrialRecord trial)
        {
            if (longer is not null || state.ChecksKeptTrials)
            {
                return LongerTraining.Continues(state, next, trial with { Halt = trial.Former?.Halt ?? trial.Halt });
            }

            return !trial.Phase.IsLive() && next.Trials[trial.Index].Phase.IsLive();
        }
    }

    private static string? FindLengthRefusal(CoordinatorState next, Requester requester) =>
        LongerTraining.FindRefusal(next) ?? (requester.IsOperator ? null : next.Hold?.FindSuccessorRefusal());

    private static IEnumerable<string> DescribeRest(CoordinatorState next)
    {
        var stopped = next.Trials.Count(trial => trial is { Phase: TrialPhase.Stopped, Halt: TrialHalt.None });
        if (stopped > 0)
        {
            yield return $"It doesn't continue {CountText.Format(stopped, "stopped trial")}; for that, resume the sweep.";
        }

        yield return "All results so far stay.";
    }

    private static IEnumerable<string> DescribeLength(CoordinatorState before, CoordinatorState next)
    {
        var repeating = before.Trials.Count(trial => LongerTraining.GoesBack(before, next, trial));
        if (repeating > 0)
        {
            yield return $"The new length changes the schedule of the learning rate. That takes {CountText.Format(repeating, "trial")} back to an earlier checkpoint, or to the start.";
        }

        yield return "A snapshot of the sweep keeps all results so far.";
    }
}
