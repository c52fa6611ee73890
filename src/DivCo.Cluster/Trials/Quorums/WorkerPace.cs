namespace DivCo.Cluster.Trials;

/// <summary>A worker's measurements in its present quorum, from which <see cref="TrialGrowth"/> decides.</summary>
/// <param name="Step">The usual time of a step.</param>
/// <param name="Measured">The time for which steps were measured.</param>
/// <param name="Preparation">The time that the worker needed to create its networks, with the imports of a child.</param>
/// <param name="Room">The number of further workers for which its machine has main memory.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record WorkerPace(TimeSpan Step, TimeSpan Measured, TimeSpan Preparation, int Room);
