namespace DivCo.Collectives.Exchange;

/// <summary>
/// A connection on which one rank sends messages to one peer. Messages stay in order, and sending never blocks. Disposing it disconnects.
/// </summary>
internal interface IPeerLink : IDisposable
{
    /// <summary>Kind of link, such as grpc, for metrics.</summary>
    string Name { get; }

    /// <summary>Sends a message. Takes over one reference to the message's payload, and releases it later.</summary>
    void Send(PeerMessage message);

    /// <summary>
    /// Ends the connection. If the reason is empty, the peer first receives all messages; otherwise, unsent messages are
    /// dropped. Completes when the peer has received the Leave message or is gone. The caller must set a timeout.
    /// </summary>
    Task LeaveAsync(string reason);
}

/// <summary>The link to a peer in the same process. It posts directly into the peer's mailbox, which exists before the peer joins.</summary>
internal sealed class LocalPeerLink : IPeerLink
{
    private readonly Mailbox _peer;
    private readonly int _rank;
    private readonly Quorum _quorum;

    public LocalPeerLink(Quorum quorum, int rank, Mailbox peer)
    {
        _quorum = quorum;
        _rank = rank;
        _peer = peer;
        _peer.Post(_rank, PeerMessage.Hello(quorum, rank, peer.Rank));
    }

    public string Name => "local";

    public void Send(PeerMessage message) => _peer.Post(_rank, message);

    public Task LeaveAsync(string reason)
    {
        _peer.Post(_rank, PeerMessage.Leave(_quorum, reason));
        return Task.CompletedTask;
    }

    public void Dispose() { }
}
