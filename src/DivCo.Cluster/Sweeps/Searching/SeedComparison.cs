using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;
using MathNet.Numerics.Distributions;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The test of whether the winner of a sweep is really better than the others. Any change of a setting sends a training down another path, as a new
/// seed does. So only the variation between seeds can show that settings differ, and the error of one measurement can't.
/// </summary>
/// <param name="Means">The settings that were trained with several seeds, best first.</param>
/// <param name="Verdict">One sentence for users. Empty while trials are training, or if there is nothing to compare.</param>
internal sealed record SeedComparison(IReadOnlyList<SeedMean> Means, string Verdict)
{
    /// <summary>The share of sweeps with equal settings that may call any of them worse than the winner.</summary>
    private const double FalseClaims = 0.05;

    /// <param name="id">The sweep's id, for the command in the verdict.</param>
    public static SeedComparison Create(CoordinatorState state, string id)
    {
        var ranked = SeedGroup.Rank(state);
        var groups = ranked.TakeWhile(group => group.AreRepeats == ranked[0].AreRepeats).ToList();
        var compared = groups.FindAll(group => group.Samples.Count > 1);
        var means = compared.ConvertAll(group => CreateMean(state, group));

        // A test after each new result would sooner or later find a lead.
        if (state.Live().Any())
        {
            return new(means, "");
        }

        if (compared.Count == 0 || compared[0] != groups[0])
        {
            return new(means, AdviseSeeds(state, id, areAllSingle: compared.Count == 0));
        }

        var rivals = means[1..];
        foreach (var (group, mean) in compared.Skip(1).Zip(rivals))
        {
            mean.Standing = IsWorse(state, group, groups[0], groups.Count) ? SeedStandings.Worse : SeedStandings.Tie;
        }

        var singles = groups.Count - compared.Count;
        means[0].Standing = rivals switch
        {
            _ when rivals.Exists(rival => rival.Standing == SeedStandings.Tie) => SeedStandings.Tie,
            [_, ..] when singles == 0 => SeedStandings.Best,
            _ => "",
        };
        var baseline = compared.FindIndex(group => Baseline.Matches(group.Trials[0].Parameters));
        return new(means, Describe(means, means.ElementAtOrDefault(baseline), singles));
    }

    private static SeedMean CreateMean(CoordinatorState state, SeedGroup group)
    {
        var mean = Average(state, group, metric: 0);
        return new()
        {
            Trials = { group.Trials.Select(trial => trial.Index) },
            Seeds = group.Samples.Count,
            Mean = mean.Value,
            Error = mean.Error,
        };
    }

    private static Estimate Average(CoordinatorState state, SeedGroup group, int metric) =>
        Estimate.Average([.. group.Samples.Select(trial => TrialRanking.ValuesOf(state, trial)!.Values[metric])]);

    /// <summary>
    /// Applies Welch's t-test to each metric. Any of the settings could have become the winner, and any other one the rival. So each such pair gets
    /// an equal share of <see cref="FalseClaims"/> (Bonferroni).
    /// </summary>
    private static bool IsWorse(CoordinatorState state, SeedGroup rival, SeedGroup winner, int settings)
    {
        var metrics = SweepGoal.MetricsOf(state.Spec!);
        var level = FalseClaims / settings / (settings - 1) / metrics.Count;
        return metrics.Index().Any(metric => ComputeChance(metric.Index, metric.Item) < level);

        double ComputeChance(int index, Metric metric)
        {
            var one = Average(state, rival, index);
            var other = Average(state, winner, index);
            var lead = TrialScores.ToScore(metric, one.Value) - TrialScores.ToScore(metric, other.Value);
            var error = double.Hypot(one.Error, other.Error);
            if (!(error > 0 && double.IsFinite(error)))
            {
                return error == 0 && lead > 0 ? 0 : 1;
            }

            var freedom = 1 / (Weigh(one, rival) + Weigh(other, winner));
            return StudentT.CDF(0, 1, freedom, -lead / error);

            double Weigh(Estimate mean, SeedGroup group) => Math.Pow(mean.Error / error, 4) / (group.Samples.Count - 1);
        }
    }

    private static string AdviseSeeds(CoordinatorState state, string id, bool areAllSingle)
    {
        var settings = TrialRanking.ByValue(state, _ => true).Trials.DistinctBy(SeedGroup.GetSettings);
        if (!settings.Skip(1).Any())
        {
            return "";
        }

        var which = areAllSingle ? "each setting was" : "the leading settings were";
        var check =
            state.Spec!.Confirm is null && !Population.IsUsed(state.Spec)
                ? $"; to check it: divco extend {id} --confirm"
                : "";
        return $"{which} trained once, so other seeds may change the order{check}";
    }

    /// <param name="singles">Number of settings that have only one seed.</param>
    private static string Describe(List<SeedMean> means, SeedMean? baseline, int singles)
    {
        var winner = means[0];
        var name = ReferenceEquals(winner, baseline) ? "the baseline" : "the settings";
        var result = $"{name} of trial {winner.Trials[0]} got {SeedStandings.Format(winner)} over {winner.Seeds} seeds";
        var ties = means.Skip(1).Count(mean => mean.Standing == SeedStandings.Tie);
        var lead = (means.Count, ties) switch
        {
            (1, _) => "",
            (_, 0) => ", and the lead is larger than the noise between seeds",
            _ => $", but the lead over {CountText.Format(ties, "other setting")} is within the noise between seeds",
        };
        var untested = singles > 0 ? $"; {CountText.Format(singles, "setting")} with one seed can't be compared" : "";
        return result + lead + DescribeBaseline() + untested;

        string DescribeBaseline() =>
            baseline switch
            {
                _ when baseline is null || ReferenceEquals(winner, baseline) => "",
                { Standing: SeedStandings.Worse } when ties > 0 =>
                    $"; the lead over the baseline ({SeedStandings.Format(baseline)}) is larger than that noise",
                _ => $", also against the baseline ({SeedStandings.Format(baseline)})",
            };
    }
}
