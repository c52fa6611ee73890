namespace DivCo.Cluster.Devices;

/// <summary>The servers that report that their results folder hangs.</summary>
internal sealed class HangingFolders(TimeProvider time)
{
    private readonly SortedSet<string> _servers = new(StringComparer.Ordinal);

    /// <summary>Timestamp of the last report at which the folder hung on all servers. Null if it never has.</summary>
    private long? _hungEverywhereAt;

    public IEnumerable<Cordon> Cordons =>
        _servers.Select(server => new Cordon(server, CordonCause.Folder, "its results folder hangs"));

    /// <summary>
    /// The cordons that the scheduler obeys. If the folder hangs everywhere, no server is better than another one. That holds for a little
    /// longer, or all trials would leave their states behind for the first server that reports the folder's return.
    /// </summary>
    public IEnumerable<Cordon> Binding =>
        _hungEverywhereAt is { } last && time.GetElapsedTime(last) < DevicePool.RenewalTimeout ? [] : Cordons;

    /// <param name="running">The names of all running servers, with or without devices.</param>
    public void Report(string server, bool hangs, IEnumerable<string> running)
    {
        _ = hangs ? _servers.Add(server) : _servers.Remove(server);
        if (_servers.Count == 0)
        {
            return;
        }

        var names = running.ToHashSet();
        _servers.IntersectWith(names);
        if (_servers.Count == names.Count)
        {
            _hungEverywhereAt = time.GetTimestamp();
        }
    }
}
