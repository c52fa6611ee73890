using System.Buffers;
using CsCheck;
using DivCo.Collectives.Exchange;
using Google.Protobuf;
using Grpc.Core;
using Proto = DivCo.Collectives.Exchange.V1;

namespace DivCo.Collectives.Tests;

/// <summary>The marshaller, compared with the generated protobuf classes.</summary>
public sealed class MarshallerTests
{
    private static readonly Gen<Proto.ExchangeMessage> Messages =
        from numbers in Gen.Int.Array[9]
        from update in Gen.Long
        from sequence in Gen.Long
        from hash in Gen.ULong
        from texts in Gen.String[0, 40].Array[2]
        from payload in Gen.Byte.Array[0, 3000]
        select new Proto.ExchangeMessage
        {
            Kind = (Proto.MessageKind)numbers[0],
            Epoch = (uint)numbers[1],
            QuorumHash = hash,
            Update = update,
            Collective = numbers[2],
            Chunk = numbers[3],
            NodeStart = numbers[4],
            NodeSize = numbers[5],
            TrialId = Printable(texts[0]),
            FromRank = numbers[6],
            ToRank = numbers[7],
            Connection = numbers[8],
            Sequence = sequence,
            Reason = Printable(texts[1]),
            Payload = ByteString.CopyFrom(payload),
        };

    [Fact]
    public void The_marshaller_and_the_generated_classes_read_each_other() =>
        Messages.Sample(message =>
        {
            var read = ExchangeMarshaller.Read(new ReadOnlySequence<byte>(message.ToByteArray()));
            return Proto.ExchangeMessage.Parser.ParseFrom(Write(read)).Equals(message);
        });

    [Fact]
    public void A_message_may_span_several_socket_blocks() =>
        Gen.Select(Messages, Gen.Int[1, 50])
            .Sample(
                (message, block) =>
                    Proto
                        .ExchangeMessage.Parser.ParseFrom(
                            Write(ExchangeMarshaller.Read(Scatter(message.ToByteArray(), block)))
                        )
                        .Equals(message)
            );

    [Fact]
    public void A_payload_after_other_fields_is_refused()
    {
        byte[] bytes =
        [
            .. new Proto.ExchangeMessage { Chunk = 7 }.ToByteArray(),
            .. new Proto.ExchangeMessage { Payload = ByteString.CopyFrom(1, 2) }.ToByteArray(),
        ];
        Assert.Throws<InvalidDataException>(() => ExchangeMarshaller.Read(new ReadOnlySequence<byte>(bytes)));
    }

    [Fact]
    public void Random_bytes_are_read_as_a_message_or_refused() => Gen.Byte.Array[0, 200].Sample(Survives);

    [Fact]
    public void A_damaged_message_is_read_as_another_one_or_refused() =>
        Gen.Select(Messages, Gen.Int, Gen.Byte, Gen.Int)
            .Sample(
                (message, at, value, end) =>
                {
                    var bytes = message.ToByteArray();
                    if (bytes.Length == 0)
                    {
                        return true;
                    }

                    bytes[(uint)at % bytes.Length] = value;
                    return Survives(bytes[..(int)((uint)end % bytes.Length)]);
                }
            );

    [Fact]
    public void Fields_have_a_maximum_length()
    {
        AssertRefused(new Proto.ExchangeMessage { Payload = ByteString.CopyFrom(new byte[Payload.MaxBytes + 1]) });
        AssertRefused(new Proto.ExchangeMessage { TrialId = new string('x', 2000) });

        // This process itself writes the reason of a leave message. So if the reason is too long, it's truncated instead of refused.
        var leave = PeerMessage.Leave(Ranks.LocalQuorum(1), new string('é', 5000));
        Assert.InRange(ExchangeMarshaller.Read(new ReadOnlySequence<byte>(Write(leave))).Reason.Length, 100, 512);
    }

    private static void AssertRefused(Proto.ExchangeMessage message) =>
        Assert.Mentions(
            Assert
                .Throws<InvalidDataException>(() =>
                    ExchangeMarshaller.Read(new ReadOnlySequence<byte>(message.ToByteArray()))
                )
                .Message,
            "maximum"
        );

    private static bool Survives(byte[] bytes)
    {
        try
        {
            ExchangeMarshaller.Read(new ReadOnlySequence<byte>(bytes));
        }
        catch (InvalidDataException) { }

        return true;
    }

    private static string Printable(string text) => new([.. text.Where(c => !char.IsSurrogate(c))]);

    private static byte[] Write(PeerMessage message)
    {
        var context = new Written();
        ExchangeMarshaller.Marshaller.ContextualSerializer(message, context);
        Assert.Equal(context.Announced, context.Buffer.WrittenCount);
        return context.Buffer.WrittenSpan.ToArray();
    }

    private static ReadOnlySequence<byte> Scatter(byte[] bytes, int block)
    {
        Segment first = new(ReadOnlyMemory<byte>.Empty, 0);
        var last = first;
        foreach (var part in bytes.Chunk(block))
        {
            last = last.Append(part);
        }

        return new ReadOnlySequence<byte>(first, 0, last, last.Memory.Length);
    }

    private sealed class Written : SerializationContext
    {
        public ArrayBufferWriter<byte> Buffer { get; } = new();

        public int Announced { get; private set; }

        public override void SetPayloadLength(int payloadLength) => Announced = payloadLength;

        public override IBufferWriter<byte> GetBufferWriter() => Buffer;

        public override void Complete() { }
    }

    private sealed class Segment : ReadOnlySequenceSegment<byte>
    {
        public Segment(ReadOnlyMemory<byte> memory, long index)
        {
            Memory = memory;
            RunningIndex = index;
        }

        public Segment Append(byte[] bytes)
        {
            var next = new Segment(bytes, RunningIndex + Memory.Length);
            Next = next;
            return next;
        }
    }
}
