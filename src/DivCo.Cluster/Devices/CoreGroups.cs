namespace DivCo.Cluster.Devices;

/// <summary>
/// Pure functions that divide devices among workers. A worker with several threads takes as many CPU devices of one silo. It runs on the first, and the
/// others stay idle to leave it their cores.
/// </summary>
internal static class CoreGroups
{
    /// <summary>Returns the devices of each worker that fits on these devices. They must all <see cref="Device.Fits"/> the threads.</summary>
    public static IEnumerable<Device[]> Form(IEnumerable<Device> devices, int threads) =>
        devices
            .GroupBy(device => device.Silo)
            .SelectMany(silo => silo.Chunk(threads))
            .Where(group => group.Length == threads);

    /// <summary>Returns the first device of each group.</summary>
    public static IEnumerable<Device> ListWorkers(IEnumerable<Device> devices, int threads) =>
        threads == 1 ? devices : Form(devices, threads).Select(group => group[0]);

    public static int Count(IEnumerable<Device> devices, int threads) => ListWorkers(devices, threads).Count();

    /// <summary>Returns a lease with up to <paramref name="count"/> further workers.</summary>
    public static Lease AddWorkers(Lease lease, IEnumerable<Device> free, int count)
    {
        var groups = Form(free, lease.Threads).ToDictionary(group => group[0]);
        var added = DeviceLeases.Choose(groups.Keys, count);
        var cores = from worker in added from core in groups[worker].Skip(1) select new LeasedCore(core.Id, worker.Id);
        return lease with
        {
            Devices = [.. lease.Devices.Concat(added).OrderBy(device => device.Id, StringComparer.Ordinal)],
            Cores = [.. lease.Cores, .. cores],
        };
    }
}
