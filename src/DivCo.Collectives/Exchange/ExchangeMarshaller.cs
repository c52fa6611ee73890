using System.Buffers;
using System.Buffers.Binary;
using System.Text;
using DivCo.Collectives.Shards;
using Google.Protobuf;
using Grpc.Core;
using ExchangeReceipt = DivCo.Protocol.Exchange.V1.ExchangeReceipt;
using GradientExchange = DivCo.Protocol.Exchange.V1.GradientExchange;

namespace DivCo.Collectives.Exchange;

/// <summary>
/// Serializer for <see cref="PeerMessage"/>, the message between two ranks (proto package divco.exchange.v1). It's written
/// by hand to save copies: a payload goes directly between our pooled buffers and those of gRPC, without a generated
/// message object. Reading checks only the format and the field sizes; the receiver must validate the contents.
/// </summary>
internal static class ExchangeMarshaller
{
    public const int MaxMessageBytes = Payload.MaxBytes + MaxHeaderBytes;

    private const int MaxTextBytes = 1024;
    private const int MaxHeaderBytes = 4096;

    public static Marshaller<PeerMessage> Marshaller { get; } = new(Write, Read);

    /// <summary>Field numbers from the proto file.</summary>
    private enum Field
    {
        Kind = 1,
        Epoch = 2,
        QuorumHash = 3,
        Update = 4,
        Bucket = 5,
        Chunk = 6,
        NodeStart = 7,
        NodeSize = 8,
        Element = 9,
        TrialId = 10,
        FromRank = 11,
        ToRank = 12,
        Reason = 13,
        Payload = 15,
    }

    private enum Wire
    {
        Varint = 0,
        Fixed64 = 1,
        Bytes = 2,
        Fixed32 = 5,
    }

    /// <summary>
    /// Serializes a message. While this method reads a lent payload, the lender can't revoke it. If the
    /// payload was revoked before, a heartbeat is sent instead. The Leave message that follows has the reason.
    /// </summary>
    private static void Write(PeerMessage message, SerializationContext context)
    {
        if (message.Payload is not LentPayload { Loan: var loan })
        {
            WriteFields(message, context);
            return;
        }

        using (loan.BlockRevocation())
        {
            WriteFields(loan.IsRevoked ? message.ToHeartbeat() : message, context);
        }
    }

    private static void WriteFields(PeerMessage message, SerializationContext context)
    {
        var header = new Header(stackalloc byte[MaxHeaderBytes]);
        header.WriteNumber(Field.Kind, (long)message.Kind);
        header.WriteNumber(Field.Epoch, message.Epoch);
        header.WriteFixed(Field.QuorumHash, message.QuorumHash);
        header.WriteNumber(Field.Update, message.Operation.Update);
        header.WriteNumber(Field.Bucket, message.Operation.Bucket);
        header.WriteNumber(Field.Chunk, message.Chunk);
        header.WriteNumber(Field.NodeStart, message.Node.Start);
        header.WriteNumber(Field.NodeSize, message.Node.Size);
        header.WriteNumber(Field.Element, (long)message.Element);
        header.WriteText(Field.TrialId, message.TrialId);
        header.WriteNumber(Field.FromRank, message.FromRank);
        header.WriteNumber(Field.ToRank, message.ToRank);
        header.WriteText(Field.Reason, message.Reason);

        var payload = message.Payload is null ? [] : message.Payload.Bytes;
        header.WriteLength(Field.Payload, payload.Length);

        var written = header.Written;
        context.SetPayloadLength(written.Length + payload.Length);
        var output = context.GetBufferWriter();
        output.Write(written);
        output.Write(payload);
        context.Complete();
    }

    private static PeerMessage Read(DeserializationContext context) => Read(context.PayloadAsReadOnlySequence());

    /// <exception cref="InvalidDataException">The bytes aren't a valid message, or a field is too long.</exception>
    internal static PeerMessage Read(ReadOnlySequence<byte> bytes)
    {
        var reader = new SequenceReader<byte>(bytes);
        var (kind, element, epoch, hash) = (MessageKind.None, ElementType.None, 0u, 0ul);
        var (update, bucket, chunk, nodeStart, nodeSize, from, to) = (0L, 0, 0, 0, 0, 0, 0);
        var (trialId, reason) = ("", "");
        var payload = ReadOnlySequence<byte>.Empty;
        while (!reader.End)
        {
            var tag = ReadVarint(ref reader);
            var wire = (Wire)(tag & 7);
            switch ((Field)(tag >> 3), wire)
            {
                case (Field.Kind, Wire.Varint):
                    kind = (MessageKind)ReadVarint(ref reader);
                    break;
                case (Field.Epoch, Wire.Varint):
                    epoch = (uint)ReadVarint(ref reader);
                    break;
                case (Field.QuorumHash, Wire.Fixed64):
                    hash = ReadFixed64(ref reader);
                    break;
                case (Field.Update, Wire.Varint):
                    update = (long)ReadVarint(ref reader);
                    break;
                case (Field.Bucket, Wire.Varint):
                    bucket = (int)ReadVarint(ref reader);
                    break;
                case (Field.Chunk, Wire.Varint):
                    chunk = (int)ReadVarint(ref reader);
                    break;
                case (Field.NodeStart, Wire.Varint):
                    nodeStart = (int)ReadVarint(ref reader);
                    break;
                case (Field.NodeSize, Wire.Varint):
                    nodeSize = (int)ReadVarint(ref reader);
                    break;
                case (Field.Element, Wire.Varint):
                    element = (ElementType)ReadVarint(ref reader);
                    break;
                case (Field.TrialId, Wire.Bytes):
                    trialId = ReadText(ref reader);
                    break;
                case (Field.FromRank, Wire.Varint):
                    from = (int)ReadVarint(ref reader);
                    break;
                case (Field.ToRank, Wire.Varint):
                    to = (int)ReadVarint(ref reader);
                    break;
                case (Field.Reason, Wire.Bytes):
                    reason = ReadText(ref reader);
                    break;
                case (Field.Payload, Wire.Bytes):
                    payload = ReadBytes(ref reader, Payload.MaxBytes);
                    break;
                default:
                    Skip(ref reader, wire);
                    break;
            }
        }

        return new PeerMessage(payload.IsEmpty ? null : CopyToPool(payload))
        {
            Kind = kind,
            Epoch = epoch,
            QuorumHash = hash,
            Operation = new Operation(update, bucket),
            Chunk = chunk,
            Node = new TreeNode(nodeStart, nodeSize),
            Element = element,
            TrialId = trialId,
            FromRank = from,
            ToRank = to,
            Reason = reason,
        };
    }

    private static Payload CopyToPool(ReadOnlySequence<byte> bytes)
    {
        var payload = Payload.Rent((int)bytes.Length);
        bytes.CopyTo(payload.Bytes);
        return payload;
    }

    private static ulong ReadVarint(ref SequenceReader<byte> reader)
    {
        var value = 0ul;
        for (var shift = 0; shift < 70; shift += 7)
        {
            if (!reader.TryRead(out var next))
            {
                throw Malformed("it ends in the middle of a number");
            }

            value |= shift < 64 ? (ulong)(next & 0x7f) << shift : 0;
            if (next < 0x80)
            {
                return value;
            }
        }

        throw Malformed("a number is longer than 10 bytes");
    }

    private static ulong ReadFixed64(ref SequenceReader<byte> reader) =>
        reader.TryReadLittleEndian(out long value)
            ? (ulong)value
            : throw Malformed("it ends in the middle of a number");

    private static ReadOnlySequence<byte> ReadBytes(ref SequenceReader<byte> reader, int limit)
    {
        var length = ReadVarint(ref reader);
        if (length > (ulong)limit)
        {
            throw Malformed($"a field has {length} bytes; the maximum is {limit}");
        }

        return reader.TryReadExact((int)length, out var bytes)
            ? bytes
            : throw Malformed($"it ends in the middle of a field of {length} bytes");
    }

    private static string ReadText(ref SequenceReader<byte> reader) =>
        Encoding.UTF8.GetString(ReadBytes(ref reader, MaxTextBytes));

    /// <summary>Skips an unknown field, which a later release may have added.</summary>
    private static void Skip(ref SequenceReader<byte> reader, Wire wire)
    {
        switch (wire)
        {
            case Wire.Varint:
                ReadVarint(ref reader);
                break;
            case Wire.Fixed64:
                ReadFixed64(ref reader);
                break;
            case Wire.Bytes:
                ReadBytes(ref reader, MaxMessageBytes);
                break;
            case Wire.Fixed32 when reader.TryReadLittleEndian(out int _):
                break;
            default:
                throw Malformed($"a field has the unsupported wire type {(int)wire}");
        }
    }

    private static InvalidDataException Malformed(string what) => new($"Malformed PeerMessage: {what}.");

    /// <summary>The part of a message before the payload's bytes. Fields with their default value are omitted, as in proto3.</summary>
    private ref struct Header(Span<byte> buffer)
    {
        private readonly Span<byte> _buffer = buffer;
        private int _length;

        public readonly ReadOnlySpan<byte> Written => _buffer[.._length];

        public void WriteNumber(Field field, long value)
        {
            if (value != 0)
            {
                WriteTag(field, Wire.Varint);
                WriteVarint((ulong)value);
            }
        }

        public void WriteFixed(Field field, ulong value)
        {
            WriteTag(field, Wire.Fixed64);
            BinaryPrimitives.WriteUInt64LittleEndian(_buffer[_length..], value);
            _length += sizeof(ulong);
        }

        public void WriteText(Field field, string text)
        {
            // Shorten text that exceeds the reader's limit. Only the reason of a Leave message can be that long.
            var cut = text.AsSpan();
            while (Encoding.UTF8.GetByteCount(cut) > MaxTextBytes)
            {
                cut = cut[..(cut.Length * 3 / 4)];
            }

            WriteLength(field, Encoding.UTF8.GetByteCount(cut));
            _length += Encoding.UTF8.GetBytes(cut, _buffer[_length..]);
        }

        public void WriteLength(Field field, int length)
        {
            if (length > 0)
            {
                WriteTag(field, Wire.Bytes);
                WriteVarint((ulong)length);
            }
        }

        private void WriteTag(Field field, Wire wire) => WriteVarint(((ulong)field << 3) | (ulong)wire);

        private void WriteVarint(ulong value)
        {
            for (; value >= 0x80; value >>= 7)
            {
                _buffer[_length++] = (byte)(value | 0x80);
            }

            _buffer[_length++] = (byte)value;
        }
    }
}

/// <summary>The gRPC method that a rank calls to send messages to a peer. Client and server share this definition.</summary>
internal static class ExchangeCall
{
    public static Method<PeerMessage, ExchangeReceipt> Method { get; } =
        new(
            MethodType.ClientStreaming,
            GradientExchange.Descriptor.FullName,
            "Exchange",
            ExchangeMarshaller.Marshaller,
            Marshallers.Create(receipt => receipt.ToByteArray(), ExchangeReceipt.Parser.ParseFrom)
        );
}
