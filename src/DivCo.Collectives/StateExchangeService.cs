using DivCo.Collectives.Exchange;
using DivCo.Collectives.Exchange.V1;
using Grpc.Core;

namespace DivCo.Collectives;

/// <summary>
/// The sending end of a state transfer, which copies a worker's training state to another worker. It sends as fast as the receiver reads.
/// </summary>
internal sealed class StateExchangeService(ExchangeHub hub) : StateExchange.StateExchangeBase
{
    /// <summary>A transfer fails if its receiver reads nothing for this long.</summary>
    private static readonly TimeSpan _stallTimeout = TimeSpan.FromSeconds(60);

    public override async Task Fetch(
        FetchStateRequest request,
        IServerStreamWriter<StateChunk> chunks,
        ServerCallContext context
    )
    {
        var state = hub.OpenState(request);
        using var stalled = CancellationTokenSource.CreateLinkedTokenSource(context.CancellationToken);
        try
        {
            foreach (var chunk in state)
            {
                stalled.CancelAfter(_stallTimeout);
                await chunks.WriteAsync(chunk, stalled.Token);
                ExchangeTelemetry.CountStateBytes(chunk.Data.Length);
            }
        }
        catch (Exception exception) when (exception is not RpcException)
        {
            throw new RpcException(new Status(StatusCode.Aborted, exception.Message));
        }
    }
}
