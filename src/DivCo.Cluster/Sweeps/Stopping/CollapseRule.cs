using System.Globalization;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>Pure rules that decide whether a trial has collapsed, and why.</summary>
internal static class CollapseRule
{
    /// <summary>Number of checkpoints in a row that must show the collapse.</summary>
    public const int Checkpoints = 3;

    /// <summary>
    /// First step at which a trial can count as collapsed. In earlier steps, the
    /// images of a healthy generator vary as little as those of a collapsed one.
    /// </summary>
    public const int FirstSteps = 100;

    /// <summary>
    /// Sample variance below which all images of a condition (a class or an input image) count as the same image. Their pixels then differ by less
    /// than one of 256 grey levels.
    /// </summary>
    public const double SameImage = 1e-5;

    /// <summary>A trial has collapsed if its sample variance falls below this fraction of the trial's highest sample variance so far.</summary>
    public const double LostVariance = 0.05;

    /// <summary>
    /// Below this loss, the discriminator classifies practically every image correctly. It's the loss -ln(p) at a probability p of 0.99.
    /// </summary>
    public const double Saturated = 0.01;

    /// <summary>
    /// Below this loss, the discriminator has won, even if the generated images are diverse. It learns nothing more, and its gradient no longer
    /// guides the generator.
    /// </summary>
    public const double Won = 0.001;

    /// <summary>
    /// Limits of the contrastive margin. Above <see cref="ClearMargin"/>, positives and negatives are clearly separated. Below
    /// <see cref="NoMargin"/>, they aren't separated any more. A trial has collapsed if its margin was above <see cref="ClearMargin"/> and then falls
    /// below <see cref="NoMargin"/>.
    /// </summary>
    public const double ClearMargin = 0.1,
        NoMargin = 0.01;

    /// <param name="watch">Metrics of the latest checkpoints.</param>
    /// <param name="task">The trial's task, which decides whether messages call a condition a class or an input.</param>
    /// <returns>The reason for the collapse. Null if the trial is healthy.</returns>
    public static string? FindCollapse(CollapseWatch watch, string task)
    {
        var condition = task is TaskKinds.Paired or TaskKinds.Unpaired or TaskKinds.Tensors ? "input" : "class";
        var window = watch.Window;
        var last = watch.Window[^1];
        if (window.Count < Checkpoints || window[0].Step < FirstSteps)
        {
            return null;
        }

        if (All(metricValues => metricValues.Variance < SameImage))
        {
            return $"images of one {condition} are nearly identical (mode collapse): sample variance {Show(last.Variance)}; a healthy trial has at least {Show(SameImage)}";
        }

        if (All(metricValues => metricValues.Variance < LostVariance * watch.BestVariance))
        {
            return $"images of one {condition} became nearly identical (mode collapse): sample variance {Show(last.Variance)}, down from {Show(watch.BestVariance)}";
        }

        if (watch.BestMargin >= ClearMargin && All(metricValues => metricValues.Margin < NoMargin))
        {
            return $"the contrastive loss no longer separates positives from negatives: margin {Show(last.Margin)}, down from {Show(watch.BestMargin)} (maximum 1)";
        }

        if (All(metricValues => metricValues.LossD < Won))
        {
            return $"the discriminator has won: loss {Show(last.LossD)}, and below {Show(Won)} at the last {Checkpoints} checkpoints";
        }

        return All(metricValues => metricValues.LossD < Saturated && metricValues.Variance < watch.BestVariance / 2)
            ? $"the discriminator recognizes every generated image, and diversity falls: loss {Show(last.LossD)}, sample variance {Show(last.Variance)}, down from {Show(watch.BestVariance)}"
            : null;

        bool All(Func<CollapseMetrics, bool> holds) => window.All(holds);
    }

    private static string Show(double? value)
    {
        var isSmall = value is > 0 and < 0.001;
        return value?.ToString(isSmall ? "0.##e0" : "0.###", CultureInfo.InvariantCulture) ?? "unknown";
    }
}
