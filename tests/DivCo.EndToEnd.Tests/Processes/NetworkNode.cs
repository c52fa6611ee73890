namespace DivCo.EndToEnd.Tests.Processes;

/// <summary>A network namespace with one address. One virtual cable connects it to the other nodes.</summary>
internal sealed class NetworkNode(string bridge, string @namespace, string cable, string address)
{
    private const string Inner = "eth0";

    /// <summary>A routing table whose only gateway doesn't exist. Senders get no error from it, unlike from a blackhole route.</summary>
    private const string DroppingTable = "9";

    public string Namespace => @namespace;

    public string Address => address;

    /// <summary>Name of the network interface that connects the node to the bridge.</summary>
    public string Cable => cable;

    public bool IsIsolated { get; private set; }

    /// <summary>All bytes that the node has sent so far, with their headers.</summary>
    public long SentBytes => long.Parse(File.ReadAllText($"/sys/class/net/{cable}/statistics/rx_bytes"));

    public void Create()
    {
        Network.RunIp("netns", "add", @namespace);
        Network.RunIp("link", "add", cable, "type", "veth", "peer", "name", Inner, "netns", @namespace);
        Network.RunIp("link", "set", cable, "master", bridge, "up");
        Inside("link", "set", "lo", "up");
        Inside("address", "add", $"{address}/24", "dev", Inner);
        Inside("link", "set", Inner, "up");
    }

    /// <summary>
    /// Disconnects the cable from the bridge. Both ends of the cable stay up, so processes only notice that they get no more answers.
    /// </summary>
    public void Isolate()
    {
        IsIsolated = true;
        Network.RunIp("link", "set", cable, "nomaster");
    }

    public void Rejoin()
    {
        Network.RunIp("link", "set", cable, "master", bridge);
        IsIsolated = false;
    }

    /// <summary>Silently drops the packets that this node sends to an address. Packets in the other direction still arrive.</summary>
    /// <param name="port">Null for all ports.</param>
    public void Drop(string target, int? port = null)
    {
        var nobody = address[..address.LastIndexOf('.')] + ".254";
        Inside("neighbour", "replace", nobody, "lladdr", "02:00:00:00:00:01", "dev", Inner, "nud", "permanent");
        Inside("route", "replace", "default", "via", nobody, "table", DroppingTable);
        string[] only = port is null ? [] : ["ipproto", "tcp", "dport", $"{port}"];
        Inside(["rule", "add", "to", target, .. only, "table", DroppingTable]);
    }

    public void StopDropping() => Inside("rule", "flush", "table", DroppingTable);

    /// <summary>
    /// Limits the cable's bandwidth in both directions. It uses a token bucket
    /// filter, because the alternative, <c>netem</c>, is missing in many kernels.
    /// </summary>
    public void Slow(int kilobitsPerSecond)
    {
        string[] limit = ["root", "tbf", "rate", $"{kilobitsPerSecond}kbit", "burst", "4kb", "latency", "400ms"];
        Network.Run("tc", ["qdisc", "replace", "dev", cable, .. limit]);
        Network.RunIp(["netns", "exec", @namespace, "tc", "qdisc", "replace", "dev", Inner, .. limit]);
    }

    private void Inside(params string[] arguments) => Network.RunIp(["-n", @namespace, .. arguments]);
}
