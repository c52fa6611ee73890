using DivCo.Cluster.Storage;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>
/// An interceptor for temporary failures. If a silo is lost or overloaded, some grains can't be reached for a few seconds. The interceptor then tells clients
/// to retry, so that they don't report an error. While the cluster's records (its stored state) are lost, the interceptor rejects all calls with an
/// error that says what to do.
/// </summary>
/// <param name="records">The cluster's records in Redis. Null if the records are in a folder.</param>
internal sealed class TransientFailures(RedisRecords? records = null) : CallWrapper
{
    protected override async Task Wrap(MethodType type, object? request, ServerCallContext context, Func<Task> call)
    {
        if (records?.Loss is { } loss)
        {
            throw ApiErrors.Refused(loss);
        }

        var isStream = type != MethodType.Unary && request is not Api.V1.GetWholeRequest;
        try
        {
            await call();
        }
        catch (Exception e) when (!isStream && Blocker.FromException(e) is { IsRedis: false } blocker)
        {
            throw ApiErrors.Refused($"the server {blocker.Text}; try again later");
        }
        catch (Exception e) when (!isStream && FindUnreadableRecord(e) is { } record)
        {
            throw new RpcException(
                new Status(
                    StatusCode.DataLoss,
                    $"{record.Message} The results are not affected: if you stop the servers and move the folder of the records away, "
                        + "the sweeps come back from the results, and 'divco resume' continues them.",
                    e
                )
            );
        }
        catch (Exception e) when (FindOutage(e) is { } cause)
        {
            var reason = $"the cluster {Blocker.ForRedis(cause).Text}; training continues, try again later";
            throw new RpcException(new Status(StatusCode.Unavailable, reason, e));
        }
        catch (Exception e) when (e is OrleansException or TimeoutException)
        {
            var reason = $"a server of the cluster didn't answer; try again ({e.Message.Split('\n')[0].TrimEnd()})";
            throw new RpcException(new Status(StatusCode.Unavailable, reason, e));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw ApiErrors.Refused($"the server cannot read a file: {e.Message}; try again later");
        }
    }

    /// <summary>Returns why Redis can't be used, if that has made a call fail. A grain that waits for Redis only lets its callers time out.</summary>
    private string? FindOutage(Exception e)
    {
        var cause = RedisOutage.FindCause(e);
        return cause is not null || e is OrleansException or TimeoutException ? records?.Outage ?? cause : null;
    }

    /// <summary>Returns the error of a damaged record, which Orleans may have wrapped. No retry repairs it. Null for other errors.</summary>
    private static Exception? FindUnreadableRecord(Exception? e) =>
        e is null or FolderStoreException ? e : FindUnreadableRecord(e.InnerException);
}
