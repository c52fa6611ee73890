namespace DivCo.Cluster.ChildProcesses;

/// <summary>The reason why a GPU hasn't passed its <see cref="GpuTest"/>.</summary>
/// <param name="HasHung">True if the test didn't end in time.</param>
internal sealed record GpuTestFailure(string Message, bool HasHung = false);
