namespace DivCo.Cluster.Devices;

public enum DeviceFaultKind
{
    /// <summary>The GPU ran out of memory while other programs held some of it.</summary>
    Crowded,

    /// <summary>CUDA or one of NVIDIA's libraries reported an error.</summary>
    Error,

    /// <summary>The device's thread made no progress, and didn't stop when it was cancelled.</summary>
    Hang,
}
