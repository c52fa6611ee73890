using System.Threading.RateLimiting;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>Rate limits of the public API for each caller. They limit the calls per second, and the number of open calls and streams.</summary>
internal sealed class RateLimits : IDisposable
{
    /// <summary>Number of calls that a caller can make at once, and number of calls per second after that.</summary>
    private const int Burst = 200,
        PerSecond = 100;

    /// <summary>Maximum number of open calls and streams of a caller. Usually, a user has only a few.</summary>
    private const int MaxConcurrent = 64;

    private readonly PartitionedRateLimiter<string> _calls = PartitionedRateLimiter.Create<string, string>(caller =>
        RateLimitPartition.GetTokenBucketLimiter(caller, _ => new TokenBucketRateLimiterOptions
        {
            TokenLimit = Burst,
            TokensPerPeriod = PerSecond,
            ReplenishmentPeriod = TimeSpan.FromSeconds(1),
            QueueLimit = 0,
        })
    );

    private readonly PartitionedRateLimiter<string> _atOnce = PartitionedRateLimiter.Create<string, string>(caller =>
        RateLimitPartition.GetConcurrencyLimiter(caller, _ => new ConcurrencyLimiterOptions
        {
            PermitLimit = MaxConcurrent,
            QueueLimit = 0,
        })
    );

    /// <summary>Counts a new call against the caller's limits.</summary>
    /// <returns>An object to dispose of when the call or stream ends.</returns>
    /// <exception cref="RpcException">RESOURCE_EXHAUSTED: the caller has exceeded one of its limits.</exception>
    public IDisposable Acquire(string caller)
    {
        using var call = _calls.AttemptAcquire(caller);
        if (!call.IsAcquired)
        {
            throw Exhausted($"{caller} exceeded {PerSecond} calls per second; wait a second, then call less often");
        }

        var lease = _atOnce.AttemptAcquire(caller);
        if (!lease.IsAcquired)
        {
            lease.Dispose();
            throw Exhausted($"{caller} already has {MaxConcurrent} open calls and streams; close one first");
        }

        return lease;
    }

    public void Dispose()
    {
        _calls.Dispose();
        _atOnce.Dispose();
    }

    private static RpcException Exhausted(string reason) => new(new Status(StatusCode.ResourceExhausted, reason));
}
