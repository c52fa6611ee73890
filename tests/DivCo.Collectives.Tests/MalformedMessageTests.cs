using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;
using Google.Protobuf;
using Grpc.Core;
using Grpc.Net.Client;
using Proto = DivCo.Collectives.Exchange.V1;

namespace DivCo.Collectives.Tests;

/// <summary>A peer that sends malformed messages through the generated gRPC client.</summary>
public sealed class MalformedMessageTests
{
    private const int Length = 4;

    /// <summary>
    /// With five shards, rank 0 has shards 0 to 2, and rank 1 has 3 and 4. Shards
    /// 3 and 4 aren't siblings in the reduction tree, so rank 1 can't add them up.
    /// </summary>
    private const int Shards = 5;

    /// <summary>Rank 1 has no server here. So disposing a communicator must not wait until rank 1 has received everything.</summary>
    private static readonly ExchangeTimeouts Unflushed = new() { Flush = TimeSpan.FromMilliseconds(1) };

    private static CancellationToken Cancellation => TestContext.Current.CancellationToken;

    public static TheoryData<string, string> Wrong =>
        new()
        {
            { "length", "8 bytes for chunk 0, expected 16" },
            { "chunk", "which is not expected from it" },
            { "negative chunk", "which is not expected from it" },
            { "node", "which is not expected from it" },
            { "impossible node", "which is not expected from it" },
            { "own result", "which is not expected from it" },
            { "piece", "which is not expected from it" },
            { "object", "it sent Object" },
            { "twice", "twice" },
            { "sequence", "message 0, expected an unused number from 1" },
            { "older update", "out of turn" },
            { "later update", "out of turn" },
            { "epoch", "of quorum 9" },
            { "quorum", "00000000000000ff" },
            { "kind", "it sent 77" },
            { "hello again", "it sent Hello" },
            { "huge", "broke" },
            { "end", "without a Leave message" },
        };

    [Theory]
    [MemberData(nameof(Wrong))]
    public async Task The_peer_is_lost_with_the_reason(string wrong, string reason)
    {
        await using var server = await ExchangeServer.StartAsync();
        var quorum = Quorum(server, epoch: 1);
        using var communicator = server.Hub.Join(quorum, 0, Unflushed, Cancellation);
        using var channel = GrpcChannel.ForAddress(server.Address);
        using var call = await Greet(channel, quorum);

        var message = Contribution(quorum);
        switch (wrong)
        {
            case "length":
                message.Payload = ByteString.CopyFrom(new byte[8]);
                break;
            case "chunk":
                message.Chunk = 1;
                break;
            case "negative chunk":
                message.Chunk = -1;
                break;
            case "node":
                message.NodeStart = 0;
                break;
            case "impossible node":
                message.NodeStart = int.MaxValue;
                message.NodeSize = int.MinValue;
                break;
            case "own result":
                message.Kind = Proto.MessageKind.Result;
                message.NodeStart = 0;
                message.NodeSize = 2;
                break;
            case "piece":
                message.Kind = Proto.MessageKind.Piece;
                break;
            case "object":
                message.Kind = Proto.MessageKind.Object;
                break;
            case "twice":
                await call.RequestStream.WriteAsync(message, Cancellation);
                message = Contribution(quorum, sequence: 1);
                break;
            case "sequence":
                await call.RequestStream.WriteAsync(message, Cancellation);
                break;
            case "older update":
                message.Update = -1;
                break;
            case "later update":
                message.Update = 5;
                break;
            case "epoch":
                message.Epoch = 9;
                break;
            case "quorum":
                message.QuorumHash = 0xff;
                break;
            case "kind":
                message.Kind = (Proto.MessageKind)77;
                break;
            case "hello again":
                message.Kind = Proto.MessageKind.Hello;
                break;
            case "huge":
                message.Payload = ByteString.CopyFrom(new byte[4 << 20]);
                break;
            default:
                break;
        }

        if (wrong != "end")
        {
            await SendAsync(call, message);
        }
        else
        {
            await call.RequestStream.CompleteAsync();
        }

        var lost = await GrpcExchangeTests.OnThread(() =>
            Assert.Throws<PeerLostException>(() =>
                communicator.AllReduce(new Operation(0, 0), Leaves.Draw(Shards, Length, seed: 1), Length)
            )
        );
        Assert.Equal("silo/cpu001", lost.Member);
        Assert.Contains(reason, lost.Message);
    }

    [Fact]
    public async Task Valid_messages_of_the_generated_client_are_accepted()
    {
        await using var server = await ExchangeServer.StartAsync();
        var quorum = Quorum(server, epoch: 1);
        using var communicator = server.Hub.Join(quorum, 0, Unflushed, Cancellation);
        using var channel = GrpcChannel.ForAddress(server.Address);
        using var call = await Greet(channel, quorum);
        await SendAsync(call, Contribution(quorum, shard: 4));
        await SendAsync(call, Contribution(quorum, shard: 3, sequence: 1));

        (TreeNode, Memory<float>)[] own = [(new(0, 2), new float[] { 2, 3, 4, 5 }), (TreeNode.Leaf(2), null)];
        var sum = new float[Length];
        await GrpcExchangeTests.OnThread(() =>
        {
            communicator.AllReduce<float>(new Operation(0, 0), own, Shards, sum);
            return true;
        });
        Assert.Equal([22f, 23f, 24f, 25f], sum);
    }

    [Theory]
    [InlineData(StatusCode.InvalidArgument, 12)]
    [InlineData(StatusCode.InvalidArgument, 0, -1)]
    [InlineData(StatusCode.InvalidArgument, 0, 8)]
    [InlineData(StatusCode.FailedPrecondition)]
    [InlineData(StatusCode.AlreadyExists)]
    public async Task A_wrong_greeting_is_refused(StatusCode expected, int to = 0, int connection = 0)
    {
        await using var server = await ExchangeServer.StartAsync();
        var quorum = Quorum(server, epoch: 1);
        using var communicator = server.Hub.Join(quorum, 0, Unflushed, Cancellation);
        using var channel = GrpcChannel.ForAddress(server.Address);
        using var first = await Greet(channel, quorum);
        using var call = new Proto.GradientExchange.GradientExchangeClient(channel).Exchange(
            cancellationToken: Cancellation
        );
        var hello = Hello(expected == StatusCode.FailedPrecondition ? Quorum(server, epoch: 0) : quorum);
        hello.ToRank = to;
        hello.Connection = connection;
        await SendAsync(call, hello);
        Assert.Equal(expected, (await Assert.ThrowsAsync<RpcException>(async () => await call)).StatusCode);
    }

    private static async Task SendAsync(
        AsyncClientStreamingCall<Proto.ExchangeMessage, Proto.ExchangeReceipt> call,
        Proto.ExchangeMessage message
    )
    {
        try
        {
            await call.RequestStream.WriteAsync(message, Cancellation);
        }
        catch (Exception exception)
            when (exception is RpcException or OperationCanceledException or InvalidOperationException)
        {
            // The server may end the call while the client is still writing.
        }
    }

    private static Quorum Quorum(ExchangeServer server, uint epoch) =>
        ExchangeServer.QuorumOf([server.Address, new Uri("http://127.0.0.1:9/")], epoch);

    private static async Task<AsyncClientStreamingCall<Proto.ExchangeMessage, Proto.ExchangeReceipt>> Greet(
        GrpcChannel channel,
        Quorum quorum
    )
    {
        var call = new Proto.GradientExchange.GradientExchangeClient(channel).Exchange(cancellationToken: Cancellation);
        await call.RequestStream.WriteAsync(Hello(quorum), Cancellation);
        await call.ResponseHeadersAsync;
        return call;
    }

    private static Proto.ExchangeMessage Hello(Quorum quorum) =>
        new()
        {
            Kind = Proto.MessageKind.Hello,
            TrialId = quorum.TrialId,
            Epoch = quorum.Epoch,
            QuorumHash = quorum.Hash,
            FromRank = 1,
            ToRank = 0,
        };

    private static Proto.ExchangeMessage Contribution(Quorum quorum, int shard = 3, long sequence = 0) =>
        new()
        {
            Kind = Proto.MessageKind.Contribution,
            Epoch = quorum.Epoch,
            QuorumHash = quorum.Hash,
            NodeStart = shard,
            NodeSize = 1,
            Sequence = sequence,
            Payload = ByteString.CopyFrom([
                .. Enumerable.Repeat(BitConverter.GetBytes(10f), Length).SelectMany(b => b),
            ]),
        };
}
