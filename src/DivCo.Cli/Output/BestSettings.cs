using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Output;

/// <summary>The small table at the end of a run: the best few settings with their values of the goal, and the baseline.</summary>
internal static class BestSettings
{
    private const int MostSettings = 3;

    /// <summary>Returns the lines of the table. Empty if no trial has a value.</summary>
    public static List<string> List(Sweep sweep)
    {
        var status = sweep.Status;
        var hasMeans = status.Means.Count > 0;
        var ranked = status.Trials.Where(trial => trial.HasRank).OrderBy(SweepTables.SortKey);
        var all = (hasMeans ? status.Means.Select(Describe) : ranked.Select(trial => Describe(trial, sweep))).ToList();

        // The winner has to beat the baseline, so that has a row at any rank.
        var baseline = all.FindIndex(row => row.IsBaseline);
        var rows = all.Where((_, index) => index < MostSettings || index == baseline).ToList();
        if (rows.Count == 0 || sweep.Spec?.Goal.FirstOrDefault() is not { } goal)
        {
            return [];
        }

        var variety = rows.Exists(row => row.Variety is not null) ? FindVariety(sweep) : null;
        var width = rows.Max(row => row.Value.Length);
        var varietyWidth = rows.Max(row => row.Variety?.Length ?? 0);
        var hidden = (hasMeans ? all.Count : status.Trials.Count) - rows.Count;
        List<string> more =
            hidden > 0 ? [$"  and {CountText.Format(hidden, hasMeans ? "more setting" : "more trial")}"] : [];
        return ["", $"  {CreateHeading(goal, variety, hasMeans)}", .. rows.Select(Format), .. more];

        string Format(Row row)
        {
            var beside = variety is null ? "" : $"{(row.Variety ?? "-").PadRight(varietyWidth)}   ";
            return $"  {row.Value.PadRight(width)}   {beside}{row.Settings}".TrimEnd();
        }
    }

    /// <summary>Returns the metric that tables show beside the goal. Null unless the sweep compares trials that have a variety.</summary>
    public static string? FindVariety(Sweep sweep) =>
        sweep.Status.Trials.Count > 1 && sweep.Status.Trials.Any(trial => trial.HasVariety)
            ? Variety.FindMetric(sweep.Spec)
            : null;

    private static string CreateHeading(Metric goal, string? variety, bool hasMeans)
    {
        var direction = goal.Direction == SweepSpecRules.Maximize ? "higher" : "lower";
        var meaning =
            goal.Name == MetricNames.RecentLoss
                ? "the training loss of the last 10 % of steps, or the first of several; "
                : "";
        var beside = variety switch
        {
            null => "",
            MetricNames.SpreadRatio => $" and {variety} (1 is as varied as the real images)",
            _ => $" and {variety} (higher is more varied)",
        };
        var kind = hasMeans ? ", mean over seeds ± standard error" : "";
        return $"{goal.Name} ({meaning}{direction} is better){beside}{kind}";
    }

    private static Row Describe(SeedMean mean)
    {
        var settings = Display.FormatParameters(mean.Parameters) + (mean.IsBaseline ? Display.BaselineMark : "");
        var variety = $"{ValueDigits.Format(mean.Variety, 2)} ± {ValueDigits.Format(mean.VarietyError, 2)}";
        return new(SeedMeans.Format(mean), mean.HasVariety ? variety : null, settings, mean.IsBaseline);
    }

    private static Row Describe(Trial trial, Sweep sweep)
    {
        var isBaseline = trial.HasBaselineSettings();
        var goals = sweep.Spec?.Goal.Skip(1) ?? [];
        List<string> notes =
        [
            .. goals.Select(goal => $"{goal.Name} {SweepTables.FormatValue(trial, goal.Name, sweep)}"),
        ];
        if (trial.HasBestStep && trial.BestStep < trial.Step)
        {
            notes.Add($"best at step {trial.BestStep}");
        }

        if (trial.State != State.Succeeded)
        {
            notes.Add($"{trial.State.Describe()} at step {trial.Step} of {trial.Steps}");
        }

        if (sweep.Status.Trials.Count > 1)
        {
            notes.InsertRange(0, isBaseline ? [trial.Id, "baseline"] : [trial.Id]);
        }

        var suffix = notes.Count > 0 ? $" ({string.Join(", ", notes)})" : "";
        return new(
            SweepTables.FormatValue(trial, SweepTables.ComparedMetric(sweep), sweep),
            trial.HasVariety ? ValueDigits.Format(trial.Variety, 2) : null,
            (Display.FormatParameters(trial.Parameters) + suffix).TrimStart(),
            isBaseline
        );
    }

    private sealed record Row(string Value, string? Variety, string Settings, bool IsBaseline);
}
