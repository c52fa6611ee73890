using System.Runtime.CompilerServices;
using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>The search for hyperparameters that have had no effect, because two trials with different values have the same result.</summary>
internal static class EqualTrials
{
    /// <summary>A page of trials needs this once, and not for each trial.</summary>
    private static readonly ConditionalWeakTable<CoordinatorState, Dictionary<string, TrialRecord>> _firstByResult = [];

    /// <summary>Returns a warning if a trial has the result of one that has finished earlier, with other hyperparameters. Null otherwise.</summary>
    /// <remarks>The later one gets it, because a client only receives the trials that have changed.</remarks>
    public static string? Warn(CoordinatorState state, TrialRecord trial)
    {
        if (DescribeResult(state.Spec!, trial) is not { } result)
        {
            return null;
        }

        var first = _firstByResult.GetValue(state, ListFirst).GetValueOrDefault(result, trial);
        var (own, other) = (trial.Parameters.Fields, first.Parameters.Fields);
        var paths = own
            .Keys.Union(other.Keys)
            .Where(path => !Equals(own.GetValueOrDefault(path), other.GetValueOrDefault(path)))
            .Order(StringComparer.Ordinal)
            .ToList();
        if (paths.Count == 0)
        {
            return null;
        }

        var names = CountText.List([.. paths.Select(path => ArgumentValue.ShortenPath(path, own.Keys))]);
        var advice = paths.Exists(IsOwnSeed)
            ? "your own seed only affects your setup, so search divco's seed, which also decides the order and the noise"
            : "check that the training uses those values";
        return $"has the same weights and metrics as trial {first.Index}, although they differ in {names}; {advice}";
    }

    private static bool IsOwnSeed(string path) =>
        ArgumentValue.IsAt(path) && path.Contains("seed", StringComparison.OrdinalIgnoreCase);

    private static Dictionary<string, TrialRecord> ListFirst(CoordinatorState state)
    {
        Dictionary<string, TrialRecord> first = [];
        foreach (var trial in state.Trials.OrderBy(trial => trial.EndedAt))
        {
            if (DescribeResult(state.Spec!, trial) is { } result)
            {
                first.TryAdd(result, trial);
            }
        }

        return first;
    }

    /// <summary>Returns a text that is equal for equal results. Null for a baseline, and before the end: a hyperparameter may only act late.</summary>
    /// <remarks>It leaves out the other curves of a loop, which may hold a time, or the hyperparameter itself.</remarks>
    private static string? DescribeResult(SweepSpec spec, TrialRecord trial)
    {
        if (
            trial is not { Phase: TrialPhase.Succeeded, Checkpoints: [.., var last] }
            || Baseline.Matches(trial.Parameters)
        )
        {
            return null;
        }

        var names = trial.Report.ValidationMetrics?.Union(spec.Goal.Select(goal => goal.Name)) ?? last.Metrics.Keys;
        var metrics =
            from name in names.Order(StringComparer.Ordinal)
            select FormattableString.Invariant($"{name}={last.Metrics.GetValueOrDefault(name, double.NaN)}");
        return $"{last.Step} {last.WeightsSha256} {string.Join(' ', metrics)}";
    }
}
