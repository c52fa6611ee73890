namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Values of the metrics that the sweep optimizes, at one checkpoint of a trial. They're in the order in which the spec lists the metrics.
/// </summary>
public sealed record StepValues(int Step, IReadOnlyList<double> Values);
