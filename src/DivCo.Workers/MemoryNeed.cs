using DivCo.Api.V1;

namespace DivCo.Workers;

/// <summary>The memory that a worker of a trial needs at least.</summary>
/// <param name="HostBytes">The main memory that it needs beside a GPU.</param>
/// <param name="Description">All these sizes, for a message.</param>
public sealed record MemoryNeed(TrialSpec Trial, long CpuBytes, long GpuBytes, long HostBytes, string Description);
