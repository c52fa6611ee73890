using DivCo.Protocol.V1;

namespace DivCo.Protocol;

/// <summary>The results of a sweep's seeds, by trial. The constants are the values of <see cref="SeedMean.Standing"/>.</summary>
public sealed class SeedStandings(SweepStatus status)
{
    /// <summary>The settings lead all others by more than the noise between seeds.</summary>
    public const string Best = "best";

    /// <summary>The noise between seeds can explain the difference between the winner and these settings.</summary>
    public const string Tie = "tie";

    public const string Worse = "worse";

    private readonly ILookup<int, SeedMean> _means = status
        .Means.SelectMany(mean => mean.Trials, (mean, index) => (mean, index))
        .ToLookup(entry => entry.index, entry => entry.mean);

    /// <summary>True if the noise between seeds can explain the winner's lead.</summary>
    public bool IsTie => Describe(status.Best) == Tie;

    /// <summary>Returns a mean with its error, such as "0.9123 +/- 0.0041", or "0.9 +/- 0.1 with 1 seed lost".</summary>
    public static string Format(SeedMean mean)
    {
        var lost = mean.LostSeeds > 0 ? $" with {CountText.Format(mean.LostSeeds, "seed")} lost" : "";
        return FormattableString.Invariant($"{mean.Mean:G4} +/- {mean.Error:G2}{lost}");
    }

    /// <summary>Returns the mean of a trial's settings. Null if they have only one seed.</summary>
    public SeedMean? FindMean(string trial) =>
        TrialId.TryParse(trial, out var id) ? _means[id.Index].FirstOrDefault() : null;

    /// <summary>Returns what seeds have shown about a trial's settings. Without that, returns "first" for the winner, and else an empty text.</summary>
    public string Describe(string trial) =>
        FindMean(trial)?.Standing switch
        {
            [_, ..] standing => standing,
            _ => trial == status.Best ? "first" : "",
        };
}
