using DivCo.Collectives.Exchange.V1;
using DivCo.Collectives.Shards;

namespace DivCo.Collectives.Exchange;

/// <summary>One message between two ranks of a quorum. Between processes, it travels as an <see cref="ExchangeMessage"/>.</summary>
internal sealed record PeerMessage(MessageKind Kind, uint Epoch, ulong QuorumHash)
{
    /// <summary>Position among the messages of a link between processes, over all its connections. Starts at 0. Hello messages don't count.</summary>
    public long Sequence { get; init; }

    public Operation Operation { get; init; }

    /// <summary>Index of the part that this message contains: a chunk of the buffer, or a piece of a shard's features or of a record.</summary>
    public int Chunk { get; init; }

    public TreeNode Node { get; init; }

    /// <summary>The data. Null if none of the shards in <see cref="Node"/> contributes to the sum.</summary>
    public Payload? Payload { get; init; }

    /// <summary>The object that this message passes to another rank of the same process. Null for all other kinds of messages.</summary>
    public object? Object { get; init; }

    /// <summary>Set only in Hello messages.</summary>
    public string TrialId { get; init; } = "";

    /// <summary>Set only in Hello messages.</summary>
    public int FromRank { get; init; }

    /// <summary>Set only in Hello messages.</summary>
    public int ToRank { get; init; }

    /// <summary>Number of the connection within its link. Set only in Hello messages.</summary>
    public int Connection { get; init; }

    /// <summary>The error that made the sender leave. Empty if it finished normally. Set only in Leave messages.</summary>
    public string Reason { get; init; } = "";

    public bool BelongsTo(Quorum quorum) => Epoch == quorum.Epoch && QuorumHash == quorum.Hash;

    /// <summary>Returns the message to send if this one is dropped. The receiver waits for every number of the sequence.</summary>
    public PeerMessage ToHeartbeat() => new(MessageKind.Heartbeat, Epoch, QuorumHash) { Sequence = Sequence };

    public static PeerMessage Hello(Quorum quorum, int from, int to, int connection = 0) =>
        new(MessageKind.Hello, quorum.Epoch, quorum.Hash)
        {
            TrialId = quorum.TrialId,
            FromRank = from,
            ToRank = to,
            Connection = connection,
        };

    public static PeerMessage Heartbeat(Quorum quorum) => new(MessageKind.Heartbeat, quorum.Epoch, quorum.Hash);

    public static PeerMessage Progress(Quorum quorum) => new(MessageKind.Progress, quorum.Epoch, quorum.Hash);

    public static PeerMessage Leave(Quorum quorum, string reason) =>
        new(MessageKind.Leave, quorum.Epoch, quorum.Hash) { Reason = reason };
}
