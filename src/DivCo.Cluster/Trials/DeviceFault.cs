using DivCo.Cluster.Devices;

namespace DivCo.Cluster.Trials;

/// <summary>A fault that a worker has met, and for which its server or only its device restarts.</summary>
/// <param name="Device">The device, with the memory that other programs held at that time.</param>
/// <param name="Epoch">The worker's quorum epoch.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record DeviceFault(Device Device, uint Epoch, DeviceFaultKind Kind, string Cause)
{
    /// <summary>True if the worker used as little memory as it can.</summary>
    public bool WasFrugal { get; init; }

    /// <summary>Null unless the fault has only hit a step's Python. The server and its other devices then continue.</summary>
    public ChildFailure? InChild { get; init; }

    /// <summary>True if the trial had its servers to itself.</summary>
    public bool WasAlone { get; init; }

    /// <summary>Returns true if a device restarts because of this fault.</summary>
    internal bool Restarts(Device other) =>
        InChild is not null
            ? Device.Id == other.Id && Device.Incarnation == other.Incarnation
            : Device.Silo == other.Silo && Device.GetProcess() == other.GetProcess();
}
