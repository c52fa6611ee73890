namespace DivCo.Tasks.Evaluation;

/// <summary>A tensor that a metric gets if its method <c>forward</c> has a parameter of this name.</summary>
/// <param name="Shape">[rows, ...].</param>
internal sealed record MetricInput(string Name, long[] Shape, float[] Values);
