namespace DivCo.Collectives.Exchange;

/// <summary>Time limits for a rank that waits for its peers.</summary>
public sealed record ExchangeTimeouts
{
    public static ExchangeTimeouts Default { get; } = new();

    /// <summary>A connected peer that sends nothing for this long is considered lost. In the same time, an idle peer sends five heartbeats.</summary>
    public TimeSpan Peer { get; init; } = TimeSpan.FromSeconds(5);

    /// <summary>
    /// Time limit for a peer's first message, counted from when this rank joined. Processes of one trial may start some seconds apart.
    /// </summary>
    public TimeSpan Join { get; init; } = TimeSpan.FromSeconds(60);

    /// <summary>
    /// Time limit for a peer that still sends heartbeats, but doesn't contribute
    /// to a collective. Must cover the peer's computation before the collective, unless that reports its progress.
    /// </summary>
    public TimeSpan Operation { get; init; } = TimeSpan.FromMinutes(10);

    /// <summary>When a communicator is disposed, its peers have this long to receive the remaining messages.</summary>
    public TimeSpan Flush { get; init; } = TimeSpan.FromSeconds(5);

    /// <summary>Time between two heartbeats on an idle link.</summary>
    internal TimeSpan Heartbeat => Peer / 5;
}
