using DivCo.Cluster.Options;
using Orleans.Concurrency;

namespace DivCo.Cluster.Devices;

/// <summary>The device pool, which alone decides which trial gets which devices. A cluster has one pool, with the key 0.</summary>
public interface IDevicePoolGrain : IGrainWithIntegerKey
{
    /// <summary>
    /// Announces a silo's devices. The announcement expires unless the silo repeats it within <see cref="DevicePool.RenewalTimeout"/>.
    /// </summary>
    /// <param name="folderHangs">True if the silo's results folder doesn't answer.</param>
    /// <returns>The cordons of all running servers, and of this silo's devices.</returns>
    Task<Cordon[]> Announce(string silo, IReadOnlyList<Device> devices, bool folderHangs);

    /// <summary>Sets or lifts an operator's cordon, and stores that. Returns the reason for a refusal, or null.</summary>
    /// <param name="name">A server's name, or a device's id.</param>
    /// <param name="reason">Null to lift the cordon.</param>
    Task<string?> SetCordon(string name, string? reason);

    /// <summary>Returns all cordons, including those that operators have set on servers that are gone.</summary>
    Task<Cordon[]> ListCordons();

    /// <summary>Stops leasing these devices, because their silo has begun to shut down. Leases that have them keep them.</summary>
    [OneWay]
    Task Close(string silo, IReadOnlyList<Device> devices);

    /// <summary>Removes the devices of a silo that shuts down.</summary>
    Task Withdraw(string silo);

    /// <summary>Sets the limits from a server's token file. While the files of several servers differ, all their limits apply.</summary>
    Task AnnounceQuotas(string server, Quota[] quotas);

    /// <inheritdoc cref="WorkerGroups.ListWarnings"/>
    Task<string[]> ListWarnings(DeviceRequest request);

    /// <summary>Requests devices, or renews the request and its lease. The pool notifies the trial when it has a new answer.</summary>
    /// <param name="token">The token of the trial's lease. 0 if the trial knows of none.</param>
    Task<PoolAnswer> Request(DeviceRequest request, long token);

    /// <summary>Returns some devices of a lease to the pool. A lease without devices ends.</summary>
    Task Shrink(string trialId, long token, IReadOnlyList<string> deviceIds);

    /// <summary>Ends a lease, unless the token belongs to an earlier one.</summary>
    /// <param name="keepsPlace">True if the trial waits for other devices. Otherwise, its request ends too.</param>
    Task Release(string trialId, long token, bool keepsPlace);

    /// <summary>Returns all devices, including those that are cordoned.</summary>
    Task<IReadOnlyList<DeviceUse>> List();

    /// <summary>Returns at most so many of the trials that wait for devices.</summary>
    Task<WaitingList> ListQueue(int most);

    /// <summary>Returns the silos with their builds and devices.</summary>
    Task<IReadOnlyList<ServerUse>> Servers();

    /// <summary>Returns the product version that the cluster's silos run.</summary>
    Task<string> Version();
}

/// <summary>A device, the trial that leases it, and that trial's owner. Both are null if the device is free.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record DeviceUse(Device Device, string? TrialId, string? Owner)
{
    internal static IReadOnlyList<DeviceUse> List(DevicePoolState state, IEnumerable<Device> devices)
    {
        var leases = state.Leases.Values.SelectMany(lease => lease.ListHeld().Select(id => (id, lease))).ToDictionary();
        return
        [
            .. from device in devices.OrderBy(device => device.Id, StringComparer.Ordinal)
            let lease = leases.GetValueOrDefault(device.Id)
            select new DeviceUse(device, lease?.TrialId, lease?.Request.Owner),
        ];
    }
}

/// <summary>A silo, its build, the number of its devices, and how many of them are leased.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record ServerUse(string Name, string Build, int Devices, int Leased)
{
    /// <summary>True if the silo has devices and no trial leases any, so that stopping it interrupts nothing.</summary>
    public bool IsIdle => Devices > 0 && Leased == 0;

    internal static IReadOnlyList<ServerUse> List(
        DevicePoolState state,
        IReadOnlyCollection<Device> devices,
        IEnumerable<(string Name, string Build)> silos
    )
    {
        var free = state.FindFree(devices).CountBy(device => device.Silo).ToDictionary();
        var all = devices.CountBy(device => device.Silo).ToDictionary();
        return
        [
            .. silos
                .OrderBy(silo => silo.Name, StringComparer.Ordinal)
                .Select(silo =>
                {
                    var count = all.GetValueOrDefault(silo.Name);
                    return new ServerUse(silo.Name, silo.Build, count, count - free.GetValueOrDefault(silo.Name));
                }),
        ];
    }
}
