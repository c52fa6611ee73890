using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps;

/// <summary>The means over a sweep's seeds, by trial.</summary>
public sealed class SeedMeans(SweepStatus status)
{
    private readonly ILookup<int, SeedMean> _means = status
        .Means.SelectMany(mean => mean.Trials, (mean, index) => (mean, index))
        .ToLookup(entry => entry.index, entry => entry.mean);

    /// <summary>Returns a mean with its standard error, such as "0.9123 ± 0.0041", or "0.9 ± 0.1 with 1 seed lost".</summary>
    public static string Format(SeedMean mean)
    {
        var lost = mean.LostSeeds > 0 ? $" with {CountText.Format(mean.LostSeeds, "seed")} lost" : "";
        return FormattableString.Invariant(
            $"{ValueDigits.Format(mean.Mean)} ± {ValueDigits.Format(mean.Error, 2)}{lost}"
        );
    }

    /// <summary>Returns true if the sweep has ended with a winner, and <c>confirm</c> could test its lead.</summary>
    public static bool CanConfirm(Sweep sweep) =>
        sweep is { Spec.Confirm: false, Status: { State: State.Succeeded, Verdict: not "", SeedTest: null } };

    /// <summary>Returns the mean of a trial's settings. Null if they have only one seed.</summary>
    public SeedMean? Find(string trial) =>
        TrialId.TryParse(trial, out var id) ? _means[id.Index].FirstOrDefault() : null;
}
