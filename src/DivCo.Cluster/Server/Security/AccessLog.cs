using Google.Protobuf;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>
/// Audit log of the public API. The log contains every call that can change something, with its outcome, and every call that was denied. It never
/// contains tokens. If a call ends because its token was revoked, this class also sends that reason to the client.
/// </summary>
internal sealed class AccessLog(ILogger<AccessLog> log) : CallWrapper
{
    private const int MaxRequest = 512;

    public void LogDenial(string? caller, string peer, string? method, string reason) =>
        log.LogWarning(
            "{Caller} at {Peer}: {Method} was denied: {Reason}",
            caller ?? "unknown caller",
            peer,
            Shorten(method ?? ""),
            reason
        );

    protected override async Task Wrap(MethodType type, object? request, ServerCallContext context, Func<Task> call)
    {
        var outcome = StatusCode.OK;
        try
        {
            await call();
        }
        catch (Exception e) when (AccessGate.RevocationOf(context.GetHttpContext()) is { } reason)
        {
            outcome = StatusCode.Unauthenticated;
            throw new RpcException(new Status(outcome, reason, e));
        }
        catch (Exception e)
        {
            outcome = e is RpcException known ? known.StatusCode : StatusCode.Unknown;
            throw;
        }
        finally
        {
            if (AccessRules.IsChange(context.Method))
            {
                log.LogInformation(
                    "{Caller} at {Peer}: {Method} {Request}: {Outcome}",
                    AccessGate.CallerOf(context.GetHttpContext()).Name,
                    context.Peer,
                    context.Method,
                    Shorten(request is IMessage message ? JsonFormatter.Default.Format(message) : "{ }"),
                    outcome
                );
            }
        }
    }

    private static string Shorten(string text) => text.Length <= MaxRequest ? text : text[..MaxRequest] + "...";
}
