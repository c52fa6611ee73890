using DivCo.Collectives.Shards;

namespace DivCo.Collectives.Exchange;

/// <summary>The kinds of messages. The numbers are those of the wire format.</summary>
internal enum MessageKind
{
    None = 0,

    /// <summary>The first message of a stream. It names the sender and the receiver.</summary>
    Hello = 1,

    /// <summary>Shows that the sender is alive.</summary>
    Heartbeat = 2,

    /// <summary>
    /// A sum over some of the shards (one node of the reduction tree). Sent to the rank that computes the total for this chunk of the buffer.
    /// </summary>
    Contribution = 3,

    /// <summary>The total for one chunk of the buffer, from the rank that computed it.</summary>
    Result = 4,

    /// <summary>Features of one shard's images, for ranks whose contrastive loss needs them. They are rows of numbers, one for each image.</summary>
    Rows = 5,

    /// <summary>The last message of a stream. It carries a reason if the sender failed.</summary>
    Leave = 6,

    /// <summary>Part of a record, which is a sequence of bytes that a rank sends to all others.</summary>
    Record = 7,

    /// <summary>An object passed between two ranks of one process. It is never sent over a stream, and refused if it arrives on one.</summary>
    Object = 8,
}

/// <summary>One message between two ranks of a quorum.</summary>
internal sealed class PeerMessage(Payload? payload = null)
{
    public required MessageKind Kind { get; init; }

    public required uint Epoch { get; init; }

    public required ulong QuorumHash { get; init; }

    public Operation Operation { get; init; }

    /// <summary>Index of the part that this message contains: a chunk of the buffer, or a piece of a shard's features or of a record.</summary>
    public int Chunk { get; init; }

    public TreeNode Node { get; init; }

    public ElementType Element { get; init; }

    /// <summary>The data. Null if none of the shards in <see cref="Node"/> contributes to the sum.</summary>
    public Payload? Payload { get; } = payload;

    /// <summary>The object that this message passes to another rank of the same process. Null for all other kinds of messages.</summary>
    public object? Object { get; init; }

    /// <summary>Set only in Hello messages.</summary>
    public string TrialId { get; init; } = "";

    /// <summary>Set only in Hello messages.</summary>
    public int FromRank { get; init; }

    /// <summary>Set only in Hello messages.</summary>
    public int ToRank { get; init; }

    /// <summary>The error that made the sender leave. Empty if it finished normally. Set only in Leave messages.</summary>
    public string Reason { get; init; } = "";

    /// <summary>Returns a heartbeat to send instead of this message, whose data is no longer available.</summary>
    public PeerMessage ToHeartbeat() =>
        new()
        {
            Kind = MessageKind.Heartbeat,
            Epoch = Epoch,
            QuorumHash = QuorumHash,
        };

    public bool BelongsTo(Quorum quorum) => Epoch == quorum.Epoch && QuorumHash == quorum.Hash;

    public static PeerMessage Hello(Quorum quorum, int from, int to) =>
        new()
        {
            Kind = MessageKind.Hello,
            Epoch = quorum.Epoch,
            QuorumHash = quorum.Hash,
            TrialId = quorum.TrialId,
            FromRank = from,
            ToRank = to,
        };

    public static PeerMessage Heartbeat(Quorum quorum) =>
        new()
        {
            Kind = MessageKind.Heartbeat,
            Epoch = quorum.Epoch,
            QuorumHash = quorum.Hash,
        };

    public static PeerMessage Leave(Quorum quorum, string reason) =>
        new()
        {
            Kind = MessageKind.Leave,
            Epoch = quorum.Epoch,
            QuorumHash = quorum.Hash,
            Reason = reason,
        };
}

/// <summary>
/// The position of a collective operation, such as an all-reduce, within a trial. All ranks use the same positions. Each rank must call collectives
/// in strictly increasing order.
/// </summary>
/// <param name="Update">Index of the update (one optimizer step) since the trial began.</param>
/// <param name="Bucket">Index of the collective within the update.</param>
public readonly record struct Operation(long Update, int Bucket) : IComparable<Operation>
{
    public int CompareTo(Operation other)
    {
        var byUpdate = Update.CompareTo(other.Update);
        return byUpdate != 0 ? byUpdate : Bucket.CompareTo(other.Bucket);
    }

    public static bool operator <(Operation left, Operation right) => left.CompareTo(right) < 0;

    public static bool operator >(Operation left, Operation right) => left.CompareTo(right) > 0;

    public static bool operator <=(Operation left, Operation right) => left.CompareTo(right) <= 0;

    public static bool operator >=(Operation left, Operation right) => left.CompareTo(right) >= 0;

    public override string ToString() => $"update {Update}, collective {Bucket}";
}
