using System.Text.Json.Serialization;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Values of the metrics that the sweep optimizes, at one checkpoint of a trial. They're in the order in which the spec lists the metrics.
/// </summary>
public sealed record StepValues(int Step, IReadOnlyList<double> Values)
{
    /// <summary>True if the step lies between two regular measurements, and was only measured because the trial's steps or its time ran out.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public bool IsClosing { get; init; }

    /// <summary>The value of <see cref="DivCo.Sweeps.Settings.Variety.FindMetric"/>. Null unless the checkpoint has a finite one.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public double? Variety { get; init; }
}
