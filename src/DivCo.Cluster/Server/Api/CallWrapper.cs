using Grpc.Core;
using Grpc.Core.Interceptors;

namespace DivCo.Cluster.Server;

/// <summary>An interceptor that handles the four kinds of gRPC calls in one method.</summary>
internal abstract class CallWrapper : Interceptor
{
    public override async Task<TResponse> UnaryServerHandler<TRequest, TResponse>(
        TRequest request,
        ServerCallContext context,
        UnaryServerMethod<TRequest, TResponse> continuation
    )
    {
        TResponse? response = null;
        await Wrap(MethodType.Unary, request, context, async () => response = await continuation(request, context));
        return response!;
    }

    public override async Task<TResponse> ClientStreamingServerHandler<TRequest, TResponse>(
        IAsyncStreamReader<TRequest> requestStream,
        ServerCallContext context,
        ClientStreamingServerMethod<TRequest, TResponse> continuation
    )
    {
        TResponse? response = null;
        await Wrap(MethodType.ClientStreaming, null, context, async () =>
            response = await continuation(requestStream, context)
        );
        return response!;
    }

    public override Task ServerStreamingServerHandler<TRequest, TResponse>(
        TRequest request,
        IServerStreamWriter<TResponse> responseStream,
        ServerCallContext context,
        ServerStreamingServerMethod<TRequest, TResponse> continuation
    ) => Wrap(MethodType.ServerStreaming, request, context, () => continuation(request, responseStream, context));

    public override Task DuplexStreamingServerHandler<TRequest, TResponse>(
        IAsyncStreamReader<TRequest> requestStream,
        IServerStreamWriter<TResponse> responseStream,
        ServerCallContext context,
        DuplexStreamingServerMethod<TRequest, TResponse> continuation
    ) => Wrap(MethodType.DuplexStreaming, null, context, () => continuation(requestStream, responseStream, context));

    /// <param name="request">Null if the requests arrive as a stream.</param>
    protected abstract Task Wrap(MethodType type, object? request, ServerCallContext context, Func<Task> call);
}
