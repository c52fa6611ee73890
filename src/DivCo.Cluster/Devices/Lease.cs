using DivCo.Training.Settings;

namespace DivCo.Cluster.Devices;

/// <summary>
/// A group of devices leased to one trial. A new lease has at least as many devices as the trial needs. It can grow and shrink later.
/// </summary>
/// <param name="Token">
/// Number that increases whenever devices are added to a lease. If two leases contain the same device, the lease with the higher token is valid.
/// </param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record Lease(string TrialId, long Token, IReadOnlyList<Device> Devices)
{
    /// <summary>The lease's first token. Leases that began earlier are served first.</summary>
    public long First { get; init; } = Token;

    /// <summary>The smallest number of devices that the trial can train on.</summary>
    public int Min { get; init; } = Devices.Count;

    /// <inheritdoc cref="WaitingTrial.Threads"/>
    public int Threads { get; init; } = 1;

    /// <summary>The further devices of workers with several threads. <see cref="Devices"/> and <see cref="Min"/> count each worker once.</summary>
    public IReadOnlyList<LeasedCore> Cores { get; init; } = [];

    /// <summary>True if no other trial gets devices on the servers of this lease.</summary>
    public bool IsExclusive { get; init; }

    /// <inheritdoc cref="WaitingTrial.Runtime"/>
    public TrialRuntime Runtime { get; init; }

    /// <inheritdoc cref="DeviceNeeds.UnfitProcesses"/>
    public IReadOnlyList<string> UnfitProcesses { get; init; } = [];

    /// <summary>
    /// True if the lease has lost so many devices that the trial can't train. The remaining devices are idle until the lost devices are replaced.
    /// </summary>
    public bool IsShort => Devices.Count < Min;

    /// <summary>Returns the hardware class that all devices of the lease have for its trial.</summary>
    public string GetClass() => Devices[0].GetClass(Runtime);

    /// <summary>Returns the ids of all devices that no other trial may get.</summary>
    public IEnumerable<string> ListHeld() => Devices.Select(device => device.Id).Concat(Cores.Select(core => core.Id));

    /// <summary>Returns true if a device could replace a lost one of the lease.</summary>
    public bool CanUse(Device device) =>
        device.GetClass(Runtime) == GetClass() && device.Fits(Threads) && !UnfitProcesses.Contains(device.GetProcess());

    /// <summary>Returns true for every token that this lease has had, because the trial might not know the newest token yet.</summary>
    public bool IsHeldBy(long token) => token >= First && token <= Token;
}

/// <summary>A CPU device that leaves its core to a worker on another device of its silo.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record LeasedCore(string Id, string WorkerId);
