using DivCo.Api.V1;

namespace DivCo.Engine.Training;

/// <summary>The checkpoints of a trial that its sweep keeps.</summary>
/// <param name="Goal">The metric that chooses the best ones.</param>
/// <param name="Last">The setting <c>checkpoint.keep_last</c>.</param>
/// <param name="Best">The setting <c>checkpoint.keep_best</c>.</param>
public sealed record KeepRule(Metric Goal, int Last, int Best);
