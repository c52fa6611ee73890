namespace DivCo.Cluster.Storage;

/// <summary>Thrown if the Redis server can't be used. The message names the problem and the fix.</summary>
internal sealed class RedisException(string message, Exception? inner = null, bool isTemporary = false)
    : Exception(message, inner)
{
    /// <summary>True if Redis doesn't answer or refuses writes, so that a retry may succeed.</summary>
    public bool IsTemporary => isTemporary;
}
