using DivCo.Collectives.Exchange.V1;
using Grpc.Core;

namespace DivCo.Collectives.Exchange;

/// <summary>The call that copies a training state from another process. The flow control of HTTP/2 makes the sender wait for a slow reader.</summary>
internal static class StateFetch
{
    private const int MaxMessageBytes = StateOffers.MaxChunkBytes + 4096;

    /// <summary>Returns the chunks as they arrive, and blocks meanwhile. Retries until the first one comes.</summary>
    public static IEnumerable<StateChunk> Read(
        FetchStateRequest request,
        Uri address,
        ExchangeTimeouts timeouts,
        PeerDialer dialer,
        CancellationToken abort
    )
    {
        using var channel = dialer.Open(address, timeouts, MaxMessageBytes);
        var client = new StateExchange.StateExchangeClient(channel);
        using var call = PeerDialer
            .CallAsync(
                () => client.Fetch(request, dialer.CreateAuthHeaders(), cancellationToken: abort),
                NextAsync,
                RetryLimit,
                abort
            )
            .GetAwaiter()
            .GetResult();
        do
        {
            yield return call.ResponseStream.Current;
        } while (NextAsync(call).GetAwaiter().GetResult());

        async Task<bool> NextAsync(AsyncServerStreamingCall<StateChunk> running)
        {
            try
            {
                return await running.ResponseStream.MoveNext(abort).WaitAsync(timeouts.Peer, abort);
            }
            catch (TimeoutException)
            {
                throw new TimeoutException($"it was silent for {timeouts.Peer.TotalSeconds:0.###} s");
            }
        }

        TimeSpan RetryLimit(StatusCode status) =>
            status switch
            {
                StatusCode.Unavailable => timeouts.Peer,
                StatusCode.NotFound => timeouts.Join,
                _ => TimeSpan.Zero,
            };
    }
}
