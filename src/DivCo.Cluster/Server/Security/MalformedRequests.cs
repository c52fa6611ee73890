using Grpc.Core;
using Microsoft.AspNetCore.Http.Features;

namespace DivCo.Cluster.Server;

/// <summary>
/// An interceptor that answers malformed requests with INVALID_ARGUMENT and doesn't log them. By default, gRPC answers UNKNOWN and logs a stack
/// trace, so any client could fill the log. Since gRPC's own log is off, this class logs the exceptions of the service methods.
/// </summary>
internal sealed class MalformedRequests(ILogger<MalformedRequests> log) : CallWrapper
{
    /// <summary>The log category in which gRPC reports failed calls, including malformed ones.</summary>
    public const string LogOfGrpc = "Grpc.AspNetCore.Server.ServerCallHandler";

    private const string StatusHeader = "grpc-status",
        MessageHeader = "grpc-message";
    private static readonly string[] _unread = [$"{(int)StatusCode.Unknown}", $"{(int)StatusCode.Internal}"];
    private static readonly object _wasRead = new();

    /// <summary>Replaces the status of requests that gRPC could not parse. Runs as middleware around the gRPC methods.</summary>
    public static async Task Pass(HttpContext call, RequestDelegate next)
    {
        await next(call);
        var answer = call.Response.HasStarted
            ? call.Features.Get<IHttpResponseTrailersFeature>()?.Trailers
            : call.Response.Headers;
        if (
            !call.Items.ContainsKey(_wasRead)
            && answer is { IsReadOnly: false }
            && _unread.Contains(answer[StatusHeader].ToString())
        )
        {
            answer[StatusHeader] = $"{(int)StatusCode.InvalidArgument}";
            answer[MessageHeader] = Uri.EscapeDataString(
                $"the request is not a valid message for {call.Request.Path}; check that the client has this server's version"
            );
        }
    }

    protected override async Task Wrap(MethodType type, object? request, ServerCallContext context, Func<Task> call)
    {
        var items = context.GetHttpContext().Items;
        items[_wasRead] = true;
        try
        {
            await call();
        }
        catch (Exception e)
            when (type == MethodType.DuplexStreaming && e is IOException or InvalidDataException or RpcException)
        {
            // gRPC throws these if a message of the stream is malformed. The gradient exchange reports such messages itself.
            items.Remove(_wasRead);
            throw;
        }
        catch (Exception e)
            when (e is not RpcException and not OperationCanceledException
                && !context.CancellationToken.IsCancellationRequested
            )
        {
            log.LogError(e, "{Method} failed", context.Method);
            throw;
        }
    }
}
