using System.Buffers;
using DivCo.Collectives.Exchange.V1;
using DivCo.Collectives.Shards;
using Google.Protobuf;
using Grpc.Core;

namespace DivCo.Collectives.Exchange;

/// <summary>
/// Serializer for <see cref="PeerMessage"/>. The payload is the first field of an <see cref="ExchangeMessage"/>, and goes directly between our pooled
/// buffers and those of gRPC, which saves copies. Generated code handles the other fields. Reading checks only the format and the sizes; the receiver
/// must validate the contents.
/// </summary>
internal static class ExchangeMarshaller
{
    public const int MaxMessageBytes = MaxPrefixBytes + Payload.MaxBytes + MaxFieldBytes;

    /// <summary>The payload's tag and length.</summary>
    private const int MaxPrefixBytes = 6;

    /// <summary>All other fields together. A character of the reason takes at most three bytes.</summary>
    private const int MaxFieldBytes = (3 * MaxReasonLength) + 256;
    private const int MaxReasonLength = 512;

    private static readonly uint _payloadTag = WireFormat.MakeTag(
        ExchangeMessage.PayloadFieldNumber,
        WireFormat.WireType.LengthDelimited
    );

    public static Marshaller<PeerMessage> Marshaller { get; } =
        new(Write, context => Read(context.PayloadAsReadOnlySequence()));

    /// <exception cref="InvalidDataException">The bytes aren't a valid message, or a field is too long.</exception>
    internal static PeerMessage Read(ReadOnlySequence<byte> bytes)
    {
        try
        {
            using var prefix = new CodedInputStream(bytes.Slice(0, Math.Min(bytes.Length, MaxPrefixBytes)).ToArray());
            var (length, start) = prefix.ReadTag() == _payloadTag ? (prefix.ReadLength(), prefix.Position) : (0, 0);
            if ((uint)length > Payload.MaxBytes || bytes.Length - start - length is < 0 or > MaxFieldBytes)
            {
                throw Malformed(
                    $"{length} of its {bytes.Length} bytes are payload; the maximum is {Payload.MaxBytes}, and {MaxFieldBytes} for the rest"
                );
            }

            var fields = ExchangeMessage.Parser.ParseFrom(bytes.Slice(start + length));
            if (!fields.Payload.IsEmpty)
            {
                throw Malformed("the payload isn't its first field");
            }

            var payload = length == 0 ? null : Payload.Rent(length);
            bytes.Slice(start, length).CopyTo(payload is null ? [] : payload.Bytes);
            return new PeerMessage(fields.Kind, fields.Epoch, fields.QuorumHash)
            {
                Operation = new Operation(fields.Update, fields.Collective),
                Chunk = fields.Chunk,
                Node = new TreeNode(fields.NodeStart, fields.NodeSize),
                Payload = payload,
                TrialId = fields.TrialId,
                FromRank = fields.FromRank,
                ToRank = fields.ToRank,
                Connection = fields.Connection,
                Sequence = fields.Sequence,
                Reason = fields.Reason,
            };
        }
        catch (InvalidProtocolBufferException e)
        {
            throw Malformed(e.Message.TrimEnd('.'));
        }
    }

    /// <summary>
    /// Serializes a message. While this method reads a lent payload, the lender can't revoke it. If the
    /// payload was revoked before, a heartbeat is sent instead. The Leave message that follows has the reason.
    /// </summary>
    private static void Write(PeerMessage message, SerializationContext context)
    {
        using var reading = new Loan.Reading(message.Payload?.Loan);
        WriteFields(reading.IsAllowed ? message : message.ToHeartbeat(), context);
    }

    private static void WriteFields(PeerMessage message, SerializationContext context)
    {
        var fields = new ExchangeMessage
        {
            Kind = message.Kind,
            Epoch = message.Epoch,
            QuorumHash = message.QuorumHash,
            Update = message.Operation.Update,
            Collective = message.Operation.Number,
            Chunk = message.Chunk,
            NodeStart = message.Node.Start,
            NodeSize = message.Node.Size,
            TrialId = message.TrialId,
            FromRank = message.FromRank,
            ToRank = message.ToRank,
            Connection = message.Connection,
            Sequence = message.Sequence,
            Reason = message.Reason[..Math.Min(message.Reason.Length, MaxReasonLength)],
        }.ToByteArray();
        var payload = message.Payload is null ? [] : message.Payload.Bytes;
        var prefix = new byte[MaxPrefixBytes];
        using var coded = new CodedOutputStream(prefix);
        coded.WriteTag(_payloadTag);
        coded.WriteLength(payload.Length);

        context.SetPayloadLength((int)coded.Position + payload.Length + fields.Length);
        var output = context.GetBufferWriter();
        output.Write(prefix.AsSpan(0, (int)coded.Position));
        output.Write(payload);
        output.Write(fields);
        context.Complete();
    }

    private static InvalidDataException Malformed(string what) => new($"Malformed PeerMessage: {what}.");
}
