using Orleans.Clustering.Redis;
using Orleans.Persistence.Redis;
using Orleans.Reminders.Redis;

namespace DivCo.Cluster.Storage;

/// <summary>
/// The rule for failed calls to Redis: whatever the client has thrown, the records are unavailable for now. The client has no list of its
/// exceptions. For example, a connection that drops packets can end with a cancellation, or with an invalid operation.
/// </summary>
internal static class RedisOutage
{
    /// <summary>A backstop for the client's own, shorter timeouts.</summary>
    private static readonly TimeSpan _deadline = TimeSpan.FromSeconds(15);

    /// <summary>Waits for calls to Redis. Orleans' tables wrap their exceptions in the same way.</summary>
    /// <exception cref="RedisStorageException">A call has failed in any way.</exception>
    public static async Task<T> Guard<T>(Func<Task<T>> call)
    {
        try
        {
            return await call().WaitAsync(_deadline);
        }
        catch (Exception e)
        {
            // Without the inner exception, because other servers may not be able to deserialize it.
            throw new RedisStorageException(Describe(e));
        }
    }

    /// <summary>Returns why Redis can't be used. Null if neither the exception nor an inner one comes from a call to Redis.</summary>
    public static string? FindCause(Exception? e) =>
        e switch
        {
            null => null,
            RedisStorageException
            or RedisRemindersException
            or RedisClusteringException
            or StackExchange.Redis.RedisException
            or StackExchange.Redis.RedisTimeoutException
            or StackExchange.Redis.RedisCommandException => e.Message,
            _ => FindCause(e.InnerException),
        };

    /// <summary>Leaves out the client's statistics, which fill several lines and differ in each message.</summary>
    private static string Describe(Exception e) =>
        e switch
        {
            StackExchange.Redis.RedisServerException => $"it has answered \"{e.Message}\"",
            _ => "it doesn't answer, or is a read-only replica",
        };
}
