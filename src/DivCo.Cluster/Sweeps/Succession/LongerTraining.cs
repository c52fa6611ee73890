using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>The pure functions for an extension that changes the steps or the epochs. It keeps the trials as <c>--resume</c> does.</summary>
internal static class LongerTraining
{
    /// <summary>Returns the stored spec with the new length, and with the fields that follow from it. Null if the length stays the same.</summary>
    /// <param name="asked">A complete spec. Null if the extension has none.</param>
    public static SweepSpec? Find(SweepSpec stored, SweepSpec? asked)
    {
        if (asked is null)
        {
            return null;
        }

        var paths = (
            from change in SettingChanges.List(stored, asked, isPlace: _ => true)
            where change.KeepsTrials && change.Field.StartsWith("trial.", StringComparison.Ordinal)
            select change.Field["trial.".Length..]
        ).ToList();
        var hasOtherLength = paths.Contains(asked.Trial.HasEpochs ? EpochFields.Path : "steps");
        if (!hasOtherLength)
        {
            return null;
        }

        // Only a call that has compared the code may change it.
        var longer = stored.Clone();
        foreach (var path in paths.Where(path => path.Split('.')[0] is not ("metrics" or PythonStepFields.Path)))
        {
            ParameterPath.Set(longer.Trial, path, ParameterPath.Get(asked.Trial, path));
        }

        return longer;
    }

    /// <summary>Returns true if a spec has another length, and would measure the same values for the checkpoints so far.</summary>
    public static bool KeepsResults(CoordinatorState old, SweepSpec spec)
    {
        var stored = old.Spec!;
        return old.MetricsVersion == MetricVersion.Current
            && stored.Goal.Equals(spec.Goal)
            && Equals(stored.Trial.Evaluation, spec.Trial.Evaluation)
            && Equals(stored.Trial.Metrics, spec.Trial.Metrics)
            && Find(stored, spec) is not null;
    }

    /// <summary>Returns the sweep with the new length, but with its trials as they are now.</summary>
    /// <param name="longer">The result of <see cref="Find"/>.</param>
    public static CoordinatorState Apply(CoordinatorState state, SweepSpec longer) =>
        state.With(state.Trials.Select(trial => trial with { Resolved = null })) with
        {
            Spec = longer,
        };

    /// <summary>Returns why a trial can't train to its new length. Null if all can.</summary>
    /// <param name="next">The sweep with its new length and its new limits.</param>
    public static string? FindRefusal(CoordinatorState next)
    {
        var spec = next.Spec!;
        if (next.Trials.FirstOrDefault(trial => trial.Step > SweepPlan.GetLastStep(spec, trial)) is { } beyond)
        {
            return $"trial.steps: is {SweepPlan.GetLastStep(spec, beyond)}, but trial {beyond.Index} has trained {beyond.Step}; ask for more, or submit a new sweep";
        }

        var late = next.Trials.Where(trial => !trial.IsDeleted && TimeLimits.IsOver(next, trial));
        return late.MaxBy(trial => trial.TrainingTime) is { } slowest
            ? $"trial {slowest.Index} has reached limits.max_trial_hours ({spec.Limits.MaxTrialHours}), so it can't train more steps; "
                + $"raise that limit too, as in --set limits.max_trial_hours={Math.Ceiling(slowest.TrainingTime.TotalHours * 2)}"
            : null;
    }

    /// <summary>Returns true if a trial trains on with the new length. The verdicts of a stopping rule and of the patience stay, unless their steps are repeated.</summary>
    public static bool Continues(CoordinatorState before, CoordinatorState next, TrialRecord trial)
    {
        if (trial.IsDeleted)
        {
            return false;
        }

        var shared = FindLastSharedStep(before, next, trial);
        var keepsVerdict = trial.Checkpoints.Any(kept => kept.Step <= shared && kept.Step >= (trial.PrunedAt ?? 0));
        var isPruned = trial.Halt is TrialHalt.Pause or TrialHalt.Stop && keepsVerdict;
        var hasLostPatience =
            trial.Phase == TrialPhase.Succeeded && trial.Step < SweepPlan.GetLastStep(before.Spec!, trial);
        return !isPruned && (!hasLostPatience || GoesBack(before, next, trial));
    }

    /// <summary>Returns true if a trial has trained steps that get other learning rates with the new length.</summary>
    public static bool GoesBack(CoordinatorState before, CoordinatorState next, TrialRecord trial) =>
        trial.Checkpoints is [.., var last] && last.Step > FindLastSharedStep(before, next, trial);

    private static int FindLastSharedStep(CoordinatorState before, CoordinatorState next, TrialRecord trial)
    {
        var old = SweepPlan.Resolve(before.Spec!, trial);
        var longer = SweepPlan.Resolve(next.Spec!, next.Trials[trial.Index]);
        return LearningRateSchedule.FindLastSharedStep(old, longer);
    }
}
