namespace DivCo.Formats;

/// <summary>The warnings that a trial's metrics give reason for.</summary>
public static class MetricWarnings
{
    /// <summary>Returns a warning if at least a quarter of a checkpoint's images copy training images. Otherwise null.</summary>
    public static string? FindCopies(IReadOnlyDictionary<string, double> metrics) =>
        metrics.GetValueOrDefault(MetricNames.CopiedShare) >= 0.25
            ? $"copies its training images (see {MetricNames.CopiedShare}); use an earlier checkpoint, or train on more images"
            : null;

    /// <summary>Returns a warning if no network has had a gradient in the steps of a trial's last report. Null otherwise.</summary>
    public static string? FindNoGradient(IReadOnlyDictionary<string, double> report)
    {
        var norms = report
            .Where(one => one.Key.StartsWith(MetricNames.MaxPrefix + MetricNames.NormPrefix, StringComparison.Ordinal))
            .ToList();
        return norms.Count > 0 && norms.TrueForAll(norm => norm.Value == 0)
            ? "has had no gradient in its last steps, so it may have learned nothing; check that the loss depends on its weights, without item() or detach() on the way, and that backward() comes before optimizer.step()"
            : null;
    }
}
