namespace DivCo.Collectives.Exchange;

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
