using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Engine.Training;
using DivCo.Images;
using DivCo.Sweeps.Settings;

namespace DivCo.Workers;

/// <summary>Creates the initial state of a trial.</summary>
/// <param name="dataset">Null if a Python step has its own Dataset.</param>
/// <param name="recording">Gets the messages of a child. Null to keep none.</param>
public delegate Replica ReplicaFactory(
    TrainingConfig config,
    Dataset? dataset,
    Resources resources,
    StepRecording? recording,
    CancellationToken cancel
);

/// <summary>A device on which a command can train without a server.</summary>
public sealed record OpenedDevice(string HardwareClass, ReplicaFactory CreateReplica);
