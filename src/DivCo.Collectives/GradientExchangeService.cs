using DivCo.Collectives.Exchange;
using DivCo.Collectives.Exchange.V1;
using Grpc.AspNetCore.Server.Model;
using Grpc.Core;
using Microsoft.AspNetCore.Routing;
using Microsoft.Extensions.Logging;

namespace DivCo.Collectives;

/// <summary>
/// The gRPC service that receives the messages of peers in other processes. Each peer makes one or more long calls to each rank of
/// this process. The calls pause while the rank's mailbox is full.
/// </summary>
internal sealed class GradientExchangeService(ExchangeHub hub, ILogger<GradientExchangeService> logger)
{
    public async Task<ExchangeReceipt> Exchange(IAsyncStreamReader<PeerMessage> messages, ServerCallContext call)
    {
        // 1. Find the mailbox of the receiving rank. AdmitAsync refuses outdated streams, and waits if the rank hasn't joined yet.
        var hello = await ReadHelloAsync(messages, call.CancellationToken);
        var mailbox = await hub.AdmitAsync(hello, call.CancellationToken);
        var quorum = mailbox.Quorum;
        var from = hello.FromRank;
        if (!mailbox.StreamsOf(from).TryAdd(hello.Connection))
        {
            throw new RpcException(
                new Status(
                    StatusCode.AlreadyExists,
                    $"rank {from} of {quorum} already has connection {hello.Connection} to rank {mailbox.Rank}"
                )
            );
        }

        await call.WriteResponseHeadersAsync([]);
        mailbox.Post(from, hello);

        // 2. Deliver messages until the peer leaves, its stream breaks, or the receiving rank leaves.
        using var either = CancellationTokenSource.CreateLinkedTokenSource(call.CancellationToken, mailbox.Closed);
        try
        {
            await DeliverAsync(messages, mailbox, from, either.Token);
        }
        catch (OperationCanceledException) when (mailbox.Closed.IsCancellationRequested) { }
        catch (Exception exception)
        {
            var reason =
                exception is InvalidDataException ? exception.Message : $"its stream broke: {exception.Message}";
            mailbox.Fail(from, reason);
            logger.LogWarning(
                "Rank {Rank} ({Member}) of {Quorum} was dropped by rank {To}: {Reason}",
                from,
                quorum.Members[from],
                quorum,
                mailbox.Rank,
                reason
            );
            throw new RpcException(new Status(StatusCode.InvalidArgument, reason));
        }

        return new ExchangeReceipt();
    }

    private static async Task<PeerMessage> ReadHelloAsync(
        IAsyncStreamReader<PeerMessage> messages,
        CancellationToken cancellation
    )
    {
        try
        {
            if (await messages.MoveNext(cancellation))
            {
                return messages.Current;
            }
        }
        catch (Exception exception) when (exception is InvalidDataException or IOException)
        {
            throw new RpcException(new Status(StatusCode.InvalidArgument, exception.Message));
        }

        throw new RpcException(new Status(StatusCode.InvalidArgument, "the stream is empty; expected a Hello message"));
    }

    private static async Task DeliverAsync(
        IAsyncStreamReader<PeerMessage> messages,
        Mailbox mailbox,
        int from,
        CancellationToken cancellation
    )
    {
        var streams = mailbox.StreamsOf(from);
        var left = false;
        while (await messages.MoveNext(cancellation))
        {
            var message = messages.Current;
            if (
                left
                || !message.BelongsTo(mailbox.Quorum)
                || message.Kind is < MessageKind.Heartbeat or MessageKind.Object or > MessageKind.Progress
            )
            {
                message.Payload?.Release();
                throw new InvalidDataException(
                    $"it sent {message.Kind} of quorum {message.Epoch} ({message.QuorumHash:x16}) {(left ? "after Leave" : $"in {mailbox.Quorum} ({mailbox.Quorum.Hash:x16})")}"
                );
            }

            left = message.Kind == MessageKind.Leave;
            await streams.WaitForTurnAsync(message.Sequence).WaitAsync(cancellation);
            mailbox.Post(from, message);
            streams.EndTurn();
            await mailbox.WaitForRoomAsync(from).WaitAsync(cancellation);
        }

        if (!left)
        {
            throw new InvalidDataException("its stream ended without a Leave message");
        }
    }
}

/// <summary>Registers the method of <see cref="GradientExchangeService"/> with our own serializer.</summary>
internal sealed class ExchangeMethodProvider : IServiceMethodProvider<GradientExchangeService>
{
    public void OnServiceMethodDiscovery(ServiceMethodProviderContext<GradientExchangeService> context) =>
        context.AddClientStreamingMethod(
            ExchangeCall.Method,
            [new HttpMethodMetadata(["POST"])],
            (service, messages, call) => service.Exchange(messages, call)
        );
}
