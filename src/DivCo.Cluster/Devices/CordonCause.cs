namespace DivCo.Cluster.Devices;

/// <summary>The causes of a <see cref="Cordon"/>. If a device has several, the last one counts.</summary>
public enum CordonCause
{
    /// <summary>The device is full, restarts or hasn't passed its test. A trial that still trains there may stay.</summary>
    Device,

    /// <summary>An operator has set the cordon. Trials save a checkpoint and leave.</summary>
    Operator,

    /// <summary>The server's results folder hangs. Trials can't save there, so they stay until other devices can copy their state.</summary>
    Folder,
}
