using System.Runtime.CompilerServices;
using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Search;

namespace DivCo.Sweeps.Settings;

/// <summary>Counts the trials that a sweep can have. Equal settings give equal weights, so each combination is trained only once.</summary>
public static class TrialCount
{
    /// <summary>Number of new seeds that <c>confirm</c> gives each of its two settings. With three, only a perfect order could show a lead.</summary>
    public const int Seeds = 4;

    /// <summary>Number of trials that one test of <c>confirm</c> adds.</summary>
    public const int Repeats = 2 * Seeds;

    private static readonly ConditionalWeakTable<SweepSpec, StrongBox<long?>> _different = [];

    /// <summary>Returns how many different trials the search can draw. Null if there are more than a sweep may have.</summary>
    /// <param name="spec">A <see cref="ResolvedSpec.Complete"/> spec.</param>
    public static long? CountDifferent(SweepSpec spec) =>
        _different.GetValue(spec, one => new StrongBox<long?>(Count(SweepSpace.Create(one)))).Value;

    /// <summary>Returns true if a complete spec can draw different trials, even if its limit allows only one for now.</summary>
    public static bool IsSearch(SweepSpec complete) => CountDifferent(complete) != 1;

    /// <summary>Returns the maximum number of trials of the sweep, with the repeats of <c>confirm</c>.</summary>
    /// <param name="spec">A <see cref="ResolvedSpec.Complete"/> spec.</param>
    public static int Maximum(SweepSpec spec) => CountSearched(spec) + (spec.Confirm ? Repeats : 0);

    /// <summary>Returns the maximum number of trials that the search chooses.</summary>
    /// <param name="spec">A <see cref="ResolvedSpec.Complete"/> spec.</param>
    public static int CountSearched(SweepSpec spec) =>
        CountDifferent(spec) is { } different ? (int)Math.Min(spec.Limits.MaxTrials, different) : spec.Limits.MaxTrials;

    /// <summary>Counts the different trials. Combinations that differ only in unused parameters give the same trial.</summary>
    private static long? Count(SearchSpace space)
    {
        if (space.Combinations > SweepLimits.MaxTrials)
        {
            return null;
        }

        var points = new HashSet<Point>();
        for (var number = 0L; number < space.Combinations; number++)
        {
            points.Add(space.Locate(space.Combination(number))!);
        }

        return points.Count;
    }
}
