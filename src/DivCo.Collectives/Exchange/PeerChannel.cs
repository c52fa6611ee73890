using System.Diagnostics;
using DivCo.Collectives.Exchange.V1;
using DivCo.Collectives.Shards;

namespace DivCo.Collectives.Exchange;

/// <summary>
/// The channel through which one rank sends and receives messages. Only one operation (a collective) runs at a time. All
/// collectives are built on this class.
/// </summary>
internal sealed class PeerChannel(Mailbox mailbox, IPeerLink?[] links)
{
    private readonly int[] _due = new int[mailbox.Quorum.Size];
    private readonly HashSet<(MessageKind Kind, int Chunk, TreeNode Node)> _received = [];
    private long _started;

    public int Rank => mailbox.Rank;

    public Quorum Quorum => mailbox.Quorum;

    /// <summary>The id of this rank's device.</summary>
    public string Device => Quorum.Members[Rank];

    /// <summary>Fault injection for tests; null in production.</summary>
    public ScriptedKill? Kill { get; init; }

    /// <summary>The running operation. Between two operations, the previous one.</summary>
    public Operation Operation { get; private set; } = new(long.MinValue, 0);

    /// <summary>Bytes sent to each rank since the operation began.</summary>
    public long[] Sent { get; } = new long[links.Length];

    /// <summary>Bytes received from each rank since the operation began.</summary>
    public long[] Taken { get; } = new long[links.Length];

    public bool IsWaiting => _due.AsSpan().ContainsAnyExcept(0);

    /// <param name="started">Timestamp from which the operation's timeout counts.</param>
    public void Begin(Operation operation, long started)
    {
        Operation = operation;
        _started = started;
        _received.Clear();
        Array.Clear(_due);
        Array.Clear(Sent);
        Array.Clear(Taken);
    }

    /// <summary>Counts the operation's timeout from now on, so that it doesn't limit the size of an operation that makes progress.</summary>
    public void RestartTimeout() => _started = Stopwatch.GetTimestamp();

    /// <summary>Adds to the number of messages that are expected from a peer.</summary>
    public void Expect(int from, int messages) => _due[from] += messages;

    /// <summary>Waits for and returns the next message of the running operation.</summary>
    public (int From, PeerMessage Message) Receive() => mailbox.Take(Operation, _due, _started);

    /// <summary>Returns the next message of the running operation without waiting. Null if none is queued.</summary>
    public (int From, PeerMessage Message)? TryReceive() => mailbox.TryTake(Operation, _due);

    /// <summary>Counts an expected message as received. Throws if the peer has sent it before.</summary>
    public void Accept(int from, PeerMessage message)
    {
        if (!_received.Add((message.Kind, message.Chunk, message.Node)))
        {
            throw FailPeer(from, $"it sent {message.Kind} of chunk {message.Chunk}, {message.Node}, twice");
        }

        _due[from]--;
        Taken[from] += message.Payload?.Length ?? 0;
    }

    public PeerMessage CreateMessage(MessageKind kind, int chunk, TreeNode node, Payload? payload) =>
        new(kind, Quorum.Epoch, Quorum.Hash)
        {
            Operation = Operation,
            Chunk = chunk,
            Node = node,
            Payload = payload,
        };

    public void Send(int to, PeerMessage message)
    {
        Sent[to] += message.Payload?.Length ?? 0;
        links[to]!.Send(message);
    }

    /// <summary>Marks a peer that sent something invalid as lost, and returns the exception to throw.</summary>
    public PeerLostException FailPeer(int from, string reason)
    {
        mailbox.Fail(from, reason);
        return new PeerLostException(
            from,
            Quorum.Members[from],
            $"Lost {Quorum.Members[from]} (rank {from} of {Quorum}): {reason} in {Operation}."
        );
    }
}
