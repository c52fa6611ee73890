using DivCo.Cluster.Devices;

namespace DivCo.Cluster.Trials;

/// <summary>Command to train. The trial sends it when all members have the same state.</summary>
[GenerateSerializer, Immutable]
public sealed record Go(Device Member, uint Epoch) : QuorumCommand(Member, Epoch);

/// <summary>
/// Command to rank 0 to stop after the current step and save a checkpoint. The trial sends this command if a user stops
/// the trial, or if all workers are shutting down. Rank 0 passes the request to the other ranks in its next all-reduce.
/// </summary>
[GenerateSerializer, Immutable]
public sealed record RequestStop(Device Member, uint Epoch) : QuorumCommand(Member, Epoch);
