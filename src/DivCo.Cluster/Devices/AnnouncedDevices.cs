namespace DivCo.Cluster.Devices;

/// <summary>The devices that silos have announced within the last <see cref="DevicePool.RenewalTimeout"/>.</summary>
internal sealed class AnnouncedDevices(TimeProvider time)
{
    private readonly Dictionary<string, (IReadOnlyList<Device> Devices, long LastSeen)> _silos = [];

    /// <summary>The devices of each silo's last process that has begun to shut down. Those of its next process have another incarnation.</summary>
    private readonly Dictionary<string, IReadOnlyList<Device>> _closed = [];

    public IEnumerable<Device> Devices => _silos.Values.SelectMany(silo => silo.Devices);

    /// <summary>Counts leased devices as announced. Otherwise, a trial could lose its surviving workers when the pool's process dies.</summary>
    public void Restore(IEnumerable<Lease> leases)
    {
        foreach (var silo in leases.SelectMany(lease => lease.Devices).GroupBy(device => device.Silo))
        {
            Announce(silo.Key, [.. silo.Select(device => device with { Cordon = null })]); // a lease's cordon may be lifted by now
        }
    }

    /// <summary>Records the devices of a silo. Returns true if one of them is new, or has restarted.</summary>
    public bool Announce(string silo, IReadOnlyList<Device> devices)
    {
        var known = _silos.GetValueOrDefault(silo).Devices ?? [];
        _silos[silo] = (devices, time.GetTimestamp());
        return devices.Except(known).Any();
    }

    public void Close(string silo, IReadOnlyList<Device> devices) => _closed[silo] = devices;

    /// <summary>Returns the announced devices, except the free ones of silos that are shutting down.</summary>
    public IEnumerable<Device> FindUsable(DevicePoolState state) =>
        _closed.Count == 0 ? Devices : Devices.Except(state.FindFree(_closed.Values.SelectMany(devices => devices)));

    public void Withdraw(string silo)
    {
        _silos.Remove(silo);
        _closed.Remove(silo);
    }

    /// <summary>Removes the silos that haven't repeated their announcement in time, and returns their names.</summary>
    public IReadOnlyList<string> RemoveSilent()
    {
        List<string> silent =
        [
            .. _silos.Keys.Where(silo => time.GetElapsedTime(_silos[silo].LastSeen) > DevicePool.RenewalTimeout),
        ];
        silent.ForEach(Withdraw);
        return silent;
    }
}
