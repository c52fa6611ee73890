using DivCo.Cluster.Devices;

namespace DivCo.Cluster.Trials;

/// <summary>Command to stop training. With its answer, the worker promises to make no more updates for earlier quorum epochs.</summary>
[GenerateSerializer, Immutable]
public sealed record Halt(Device Member, uint Epoch) : QuorumCommand(Member, Epoch);
