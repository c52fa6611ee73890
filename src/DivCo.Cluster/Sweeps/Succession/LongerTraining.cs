using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>The pure functions for an extension that changes the steps or the epochs. It keeps the trials as <c>--resume</c> does.</summary>
internal static class LongerTraining
{
    /// <summary>Returns the stored spec with the new length, and with the fields that follow from it. Null if the length stays the same.</summary>
    /// <param name="asked">A complete spec.</param>
    public static SweepSpec? Find(SweepSpec stored, SweepSpec asked)
    {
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

    /// <summary>Returns why the extension would fail once the trials have their new length. Null if it wouldn't.</summary>
    /// <param name="longer">The result of <see cref="Find"/>.</param>
    /// <param name="extend">Returns the refusal of the rest of the extension.</param>
    public static string? FindRefusal(CoordinatorState state, SweepSpec longer, Func<CoordinatorState, string?> extend)
    {
        var next = state.With(state.Trials.Select(trial => trial with { Resolved = null })) with { Spec = longer };
        return next.Trials.FirstOrDefault(trial => trial.Step > SweepPlan.GetLastStep(longer, trial)) is { } beyond
            ? $"trial.steps: is {SweepPlan.GetLastStep(longer, beyond)}, but trial {beyond.Index} has trained {beyond.Step}; ask for more, or submit a new sweep"
            : extend(next);
    }
}
