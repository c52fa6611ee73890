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
