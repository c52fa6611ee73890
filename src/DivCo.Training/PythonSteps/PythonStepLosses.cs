using DivCo.Protocol;
using DivCo.Training.Rules;

namespace DivCo.Training.PythonSteps;

/// <summary>The losses of a user's step. Its updates may return other terms in each step, and on each shard.</summary>
internal static class PythonStepLosses
{
    /// <summary>The most curves that a step may have, for its updates and their terms together.</summary>
    public const int MaxCurves = 64;

    /// <summary>Returns the losses with the new values of an update. Each is the mean over the shards that have it, added in their order.</summary>
    /// <param name="shards">The values of each shard, by the names of their curves.</param>
    /// <exception cref="ChildException">The step has too many terms, or a name that a metric can't have.</exception>
    public static SortedDictionary<string, double> Merge(
        IReadOnlyDictionary<string, double> losses,
        IEnumerable<IReadOnlyDictionary<string, double>> shards
    )
    {
        var merged = new SortedDictionary<string, double>(losses.ToDictionary(), StringComparer.Ordinal);
        foreach (var curve in shards.SelectMany(values => values).GroupBy(value => value.Key, value => value.Value))
        {
            merged[NameMetric(curve.Key)] = curve.Average();
        }

        return merged.Count <= MaxCurves
            ? merged
            : throw new ChildException(
                ChildFault.Refused,
                $"the step has {merged.Count} updates and terms; return fewer, so that at most {MaxCurves} are left"
            );
    }

    /// <inheritdoc cref="Merge" path="/exception"/>
    public static string NameMetric(string curve) =>
        PythonStepFields.IsMetric(MetricNames.LossPrefix + curve)
            ? MetricNames.LossPrefix + curve
            : throw new ChildException(
                ChildFault.Refused,
                $"'{Violation.Shorten(curve)}' can't name a term; use at most {PythonStepFields.MaxNameLength} characters, and no control characters"
            );
}
