using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>The pure functions that write a trial's <see cref="TrialRecord.Values"/>.</summary>
internal static class TrialCurve
{
    /// <summary>Returns the trial with the values of new checkpoints. A step that it has repeated gets its new value.</summary>
    public static TrialRecord Add(CoordinatorState state, TrialRecord trial, IReadOnlyList<CheckpointEntry> proposals)
    {
        var spec = state.Spec!;
        var measured = proposals.Where(proposal => HasGoals(spec, proposal)).OrderBy(proposal => proposal.Epoch);
        SortedDictionary<int, StepValues> bySteps = new(trial.Values.ToDictionary(values => values.Step));
        foreach (var proposal in measured.Where(one => !one.IsUnmeasured || !bySteps.ContainsKey(one.Step)))
        {
            bySteps[proposal.Step] = Read(spec, trial, proposal);
        }

        var last = bySteps.Keys.LastOrDefault();
        trial = trial with { Values = [.. bySteps.Values.Where(values => !values.IsClosing || values.Step == last)] };
        var notFinite = measured.FirstOrDefault(entry =>
            !entry.IsUnmeasured && spec.Goal.Any(goal => !double.IsFinite(entry.Metrics[goal.Name]))
        );
        return trial with { Values = Shorten(state, trial), NotFiniteAt = trial.NotFiniteAt ?? notFinite?.Step };
    }

    private static bool HasGoals(SweepSpec spec, CheckpointEntry entry) =>
        entry.HasMetrics && (entry.IsUnmeasured || spec.Goal.All(metric => entry.Metrics.ContainsKey(metric.Name)));

    private static StepValues Read(SweepSpec spec, TrialRecord trial, CheckpointEntry entry)
    {
        var way = TrainingWay.Of(spec);
        var resolved = SweepPlan.Resolve(spec, trial);
        var needsValidation = trial.Report.ValidationMetrics?.Contains(spec.Goal[0].Name) == true;
        var isDue = entry.IsRegular(resolved) && entry.Step % way.FindPeriod(resolved, spec.Goal) == 0;
        var values = spec.Goal.Select(metric => entry.Metrics.GetValueOrDefault(metric.Name, double.NaN));
        var variety = entry.Metrics.GetValueOrDefault(Variety.FindMetric(spec) ?? "", double.NaN);
        return new(entry.Step, [.. values])
        {
            IsClosing = entry.IsUnvalidated && (needsValidation || !isDue),
            Variety = double.IsFinite(variety) ? variety : null,
        };
    }

    /// <summary>Only a stopping rule reads the curve of a finished trial.</summary>
    private static IReadOnlyList<StepValues> Shorten(CoordinatorState state, TrialRecord trial)
    {
        var needed = TrialResult.ListCandidates(state, trial);
        needed.UnionWith(trial.Values.TakeLast(1).Select(values => values.Step));
        if (trial.PrunedAt is { } pruned)
        {
            needed.Add(pruned);
        }

        return trial.Phase == TrialPhase.Succeeded && !StoppingRules.ComparesTrials(state.Spec!)
            ? [.. trial.Values.Where(values => needed.Contains(values.Step))]
            : CurveThinning.Apply(state.Spec!, trial, needed);
    }
}
