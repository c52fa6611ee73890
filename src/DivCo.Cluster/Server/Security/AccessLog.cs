using Google.Protobuf;
using Google.Protobuf.WellKnownTypes;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>
/// Audit log of the public API. The log contains every call that can change something, with its outcome, and every call that was denied. It never
/// contains tokens. If a call ends because its token was revoked, this class also sends that reason to the client.
/// </summary>
internal sealed class AccessLog(ILogger<AccessLog> log) : CallWrapper
{
    private const int MaxRequest = 512;
    private static readonly object _decoded = new();

    public void LogDenial(string? caller, string peer, string? method, string reason) =>
        log.LogWarning(
            "{Caller} at {Peer}: {Method} was denied: {Reason}",
            caller ?? "unknown caller",
            peer,
            Shorten(method ?? ""),
            reason
        );

    /// <summary>Logs a finished call for a change if gRPC has refused it before any interceptor could see it.</summary>
    public void LogIfUndecoded(HttpContext call)
    {
        if (!call.Items.ContainsKey(_decoded) && AccessRules.IsChange(call.Request.Path))
        {
            LogDenial(
                AccessGate.CallerOf(call).Name,
                $"{call.Connection.RemoteIpAddress}:{call.Connection.RemotePort}",
                call.Request.Path,
                "the request is malformed, incomplete or too large, or its method is unknown"
            );
        }
    }

    protected override async Task Wrap(MethodType type, object? request, ServerCallContext context, Func<Task> call)
    {
        context.GetHttpContext().Items[_decoded] = true;

        // Before the call, so that no request can change something and then fail to be logged.
        var (text, fault) = AccessRules.IsChange(context.Method) ? Describe(request) : (null, null);
        var outcome = StatusCode.OK;
        try
        {
            if (fault is not null)
            {
                var reason = $"the request has an invalid value: {fault}; correct it, or leave that field out";
                throw new RpcException(new Status(StatusCode.InvalidArgument, reason));
            }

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
            if (text is not null)
            {
                log.LogInformation(
                    "{Caller} at {Peer}: {Method} {Request}: {Outcome}",
                    AccessGate.CallerOf(context.GetHttpContext()).Name,
                    context.Peer,
                    context.Method,
                    text,
                    outcome
                );
            }
        }
    }

    /// <summary>Returns a request as the log shows it. The fault is null unless the request has a value that JSON can't show, such as an impossible time.</summary>
    private static (string? Text, string? Fault) Describe(object? request)
    {
        if (request is not IMessage message)
        {
            return ("{ }", null);
        }

        try
        {
            var json = JsonFormatter.Default.Format(message);
            return (json.Length <= MaxRequest ? json : Shorten(json) + NameSweep(message), null);
        }
        catch (Exception e)
        {
            return ("{ invalid }" + NameSweep(message), Shorten(e.Message));
        }
    }

    /// <summary>Returns the id of the request's sweep or trial, for a line that doesn't show the whole request.</summary>
    private static string NameSweep(IMessage request) =>
        request.Descriptor.FindFieldByName("id")?.Accessor.GetValue(request) is string { Length: > 0 } id
            ? $" for {JsonFormatter.Default.Format(new StringValue { Value = Shorten(id) })}"
            : "";

    private static string Shorten(string text) => text.Length <= MaxRequest ? text : text[..MaxRequest] + "...";
}
