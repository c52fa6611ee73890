namespace DivCo.Cli.LocalCluster;

/// <param name="Id">The same for all tasks that see this device.</param>
/// <param name="Gpu">The GPU's number in this task. Null for a CPU core.</param>
internal sealed record VisibleDevice(string Id, int? Gpu);
