using DivCo.Protocol;
using DivCo.Training.Children;
using DivCo.Training.Settings;

namespace DivCo.Training.Python;

/// <summary>The losses of a user's step. Its updates may return other terms in each step, and on each shard.</summary>
internal static class PythonStepLosses
{
    /// <summary>The most curves that a step may have, for its updates and their terms together.</summary>
    public const int MaxCurves = 64;

    /// <summary>Returns the losses of an update, by metric name. Each is the mean over the shards that have it, weighted by their counts.</summary>
    /// <param name="iteration">As for <see cref="NameMetric"/>.</param>
    /// <exception cref="ChildException">A metric can't have one of the names, or two curves would get the same.</exception>
    public static Dictionary<string, double> Average(IEnumerable<ShardLosses> shards, string? iteration = null) =>
        shards
            .Where(shard => shard.Count != 0)
            .SelectMany(shard => shard.Curves, (shard, curve) => (Name: curve.Key, Mean: curve.Value, shard.Count))
            .GroupBy(part => part.Name)
            .GroupBy(
                curve => NameMetric(curve.Key, iteration),
                (metric, curves) => (Metric: metric, Parts: GetOnly(metric, curves.ToArray()))
            )
            .ToDictionary(
                curve => curve.Metric,
                curve => curve.Parts.Sum(part => part.Mean * part.Count) / curve.Parts.Sum(part => part.Count)
            );

    /// <exception cref="ChildException">The step has too many curves.</exception>
    public static void CheckCount(int curves)
    {
        if (curves > MaxCurves)
        {
            throw new ChildException(
                ChildFault.Refused,
                $"the module has {curves} updates and loss terms; return fewer, so that at most {MaxCurves} are left"
            );
        }
    }

    /// <summary>Returns the metric of a curve: loss_NAME, or train_NAME for a value that an iteration returns.</summary>
    /// <remarks>The prefixes keep curves apart from validation metrics. A name such as train_loss gets no second train_.</remarks>
    /// <param name="iteration">The name of the iteration, which is also that of the loss that we add to Lightning's curves. Null for updates.</param>
    /// <exception cref="ChildException">A metric can't have this name.</exception>
    public static string NameMetric(string curve, string? iteration)
    {
        if (!PythonStepFields.IsMetric(MetricNames.LossPrefix + curve))
        {
            throw new ChildException(
                ChildFault.Refused,
                $"'{Violation.Shorten(curve)}' can't name a loss term; use at most {PythonStepFields.MaxNameLength} characters, and no control characters"
            );
        }

        if (iteration is null || curve == iteration)
        {
            return MetricNames.LossPrefix + curve;
        }

        return curve.StartsWith(MetricNames.TrainPrefix, StringComparison.Ordinal)
            ? curve
            : MetricNames.TrainPrefix + curve;
    }

    private static IGrouping<string, T> GetOnly<T>(string metric, IGrouping<string, T>[] curves) =>
        curves is [var only]
            ? only
            : throw new ChildException(
                ChildFault.Refused,
                $"{curves[0].Key} and {curves[1].Key} would both be the curve {metric}; rename one of them"
            );
}
