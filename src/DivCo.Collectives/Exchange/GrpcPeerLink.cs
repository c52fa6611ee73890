namespace DivCo.Collectives.Exchange;

/// <summary>
/// The link to a peer in another process. It starts with one connection, and opens more for large collectives, because one connection can't fill a
/// fast network. All messages are numbered, and the peer's <see cref="PeerStreams"/> restores their order. Heartbeats have numbers too, so if one
/// connection stalls, the whole link goes silent.
/// </summary>
internal sealed class GrpcPeerLink : IPeerLink
{
    /// <summary>Payloads of at least this size use the connections in turns. Smaller ones stay on the first connection.</summary>
    private const int LargeBytes = Payload.MaxBytes / 2;

    private readonly Lock _gate = new();
    private readonly Quorum _quorum;
    private readonly Func<int, PeerConnection> _connect;
    private readonly List<PeerConnection> _connections;
    private readonly int _connectionLimit;
    private readonly Timer _heartbeats;
    private Operation _operation;
    private long _bytesOfOperation;
    private long _sequence;
    private int _turn;

    public GrpcPeerLink(Mailbox mailbox, int peer, ExchangeTimeouts timeouts, PeerDialer dialer)
    {
        _quorum = mailbox.Quorum;
        _connectionLimit = ConnectionCount.Limit(_quorum, mailbox.Rank);
        _connect = number => new PeerConnection(mailbox, peer, number, timeouts, dialer);
        _connections = [_connect(0)];
        _heartbeats = new Timer(_ => SendHeartbeats(), null, timeouts.Heartbeat, timeouts.Heartbeat);
    }

    public string Name => "grpc";

    public void Send(PeerMessage message)
    {
        lock (_gate)
        {
            if (message.Payload is not { Length: >= LargeBytes and var bytes })
            {
                _connections[0].Send(Number(message));
                return;
            }

            ConnectIfUseful(message.Operation, bytes);
            _turn = (_turn + 1) % _connections.Count;
            _connections[_turn].Send(Number(message));
        }
    }

    public Task LeaveAsync(string reason)
    {
        lock (_gate)
        {
            var leave = PeerMessage.Leave(_quorum, reason);
            return Task.WhenAll(_connections.ConvertAll(connection => connection.LeaveAsync(Number(leave))));
        }
    }

    public void Dispose()
    {
        _heartbeats.Dispose();
        _connections.ForEach(connection => connection.Dispose());
    }

    private PeerMessage Number(PeerMessage message) => message with { Sequence = _sequence++ };

    private void ConnectIfUseful(Operation operation, int bytes)
    {
        _bytesOfOperation = operation == _operation ? _bytesOfOperation + bytes : bytes;
        _operation = operation;

        // Until the peer has joined, its process would have to park each further stream.
        if (_connections[0].IsAdmitted && _connections.Count < ConnectionCount.For(_bytesOfOperation, _connectionLimit))
        {
            _connections.Add(_connect(_connections.Count));
        }
    }

    private void SendHeartbeats()
    {
        lock (_gate)
        {
            foreach (var connection in _connections.Where(connection => connection.IsIdle))
            {
                connection.Send(Number(PeerMessage.Heartbeat(_quorum)));
            }
        }
    }
}
