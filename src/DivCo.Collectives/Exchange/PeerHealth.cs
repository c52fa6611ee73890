namespace DivCo.Collectives.Exchange;

/// <summary>The information that a waiting rank has about one peer.</summary>
/// <param name="Failure">The reason why the peer is lost: its stream broke, or it sent something invalid. Null if neither happened.</param>
/// <param name="Left">True if the peer left the quorum without an error.</param>
/// <param name="Due">Number of messages that the running collective still needs from the peer.</param>
/// <param name="SinceLastSeen">Time since the peer's last message. Null before the first message.</param>
/// <param name="SinceJoin">Time since this rank joined.</param>
/// <param name="SinceStart">Time since the running collective began to wait, or since any peer reported progress.</param>
/// <param name="Unread">
/// True if silence is normal, because this rank has paused reading the peer's stream, or because the peer is in this process.
/// </param>
internal readonly record struct PeerStatus(
    string? Failure,
    bool Left,
    int Due,
    TimeSpan? SinceLastSeen,
    TimeSpan SinceJoin,
    TimeSpan SinceStart,
    bool Unread
);

/// <summary>Decides whether a peer is lost.</summary>
internal static class PeerHealth
{
    /// <returns>Lost: the reason why the peer is lost, or null if it isn't. RecheckIn: time until the next check.</returns>
    public static (string? Lost, TimeSpan RecheckIn) Check(in PeerStatus peer, ExchangeTimeouts timeouts)
    {
        if (peer.Failure is { } failure)
        {
            return (failure, default);
        }

        if (peer.Left)
        {
            return peer.Due > 0 ? ("it has left the quorum", default) : (null, TimeSpan.MaxValue);
        }

        if (peer.SinceLastSeen is not { } sinceLastSeen)
        {
            return Until(timeouts.Join, peer.SinceJoin, "it has not joined within {0:0.###} s");
        }

        var silent = peer.Unread
            ? (null, TimeSpan.MaxValue)
            : Until(timeouts.Peer, sinceLastSeen, "it has been silent for {0:0.###} s");
        if (silent.Lost is not null || peer.Due == 0)
        {
            return silent;
        }

        var stuck = Until(
            timeouts.Operation,
            peer.SinceStart,
            "it is alive but has not sent its part within {0:0.###} s"
        );
        return stuck.Lost is not null || stuck.RecheckIn < silent.RecheckIn ? stuck : silent;
    }

    private static (string? Lost, TimeSpan RecheckIn) Until(TimeSpan limit, TimeSpan elapsed, string reason) =>
        elapsed > limit ? (string.Format(reason, limit.TotalSeconds), default) : (null, limit - elapsed);
}
