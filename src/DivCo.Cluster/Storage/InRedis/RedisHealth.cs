namespace DivCo.Cluster.Storage;

/// <summary>Result of this silo's last write to Redis. Even an idle silo writes every few seconds, to renew the lease on its name.</summary>
internal sealed class RedisHealth
{
    public bool IsUp { get; set; } = true;
}
