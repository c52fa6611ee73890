namespace DivCo.Formats;

/// <summary>The version of the definitions of divco's own metrics.</summary>
public static class MetricVersion
{
    /// <summary>
    /// Raise it if a metric of the same weights gets another value, so that cached statistics are computed again. Then adapt
    /// <see cref="AreOutdated"/>.
    /// </summary>
    public const int Current = 14;

    /// <summary>Returns true if the metrics of a checkpoint can't be compared with those that this build computes.</summary>
    /// <param name="version">The <see cref="Current"/> version with which their sweep began.</param>
    public static bool AreOutdated(int version, IEnumerable<string> names) => version != Current && names.Any();
}
