namespace DivCo.Collectives.Exchange;

/// <summary>The rules for the number of connections from one rank to one peer.</summary>
internal static class ConnectionCount
{
    public const int Max = 8;

    private const long BytesPerConnection = 4 << 20;

    /// <summary>At 0.5 GiB/s each, this many connections fill a network of 100 Gbit/s.</summary>
    private const int EnoughForProcess = 24;

    /// <summary>Returns the most connections that a rank opens to each peer. In a large quorum, the links themselves are enough.</summary>
    public static int Limit(Quorum quorum, int rank)
    {
        var inProcess = quorum.Addresses.Count(address => address == quorum.Addresses[rank]);
        var links = Math.Max(inProcess, quorum.Size - inProcess);
        return Math.Clamp(EnoughForProcess / links, 1, Max);
    }

    /// <summary>Returns the number of connections for a collective that sends this many bytes to the peer.</summary>
    public static int For(long bytes, int limit) => (int)Math.Clamp(bytes / BytesPerConnection, 1, limit);
}
