using System.Net.Sockets;
using Google.Protobuf;
using Grpc.Core;
using Grpc.Core.Interceptors;

namespace DivCo.Client;

/// <summary>An interceptor that gives each change a <c>request_id</c>, and repeats it if its answer is lost. The server applies it once.</summary>
internal sealed class ChangeRetries(TimeSpan pause) : Interceptor
{
    private const int MaxAttempts = 4;

    public override AsyncUnaryCall<TResponse> AsyncUnaryCall<TRequest, TResponse>(
        TRequest request,
        ClientInterceptorContext<TRequest, TResponse> context,
        AsyncUnaryCallContinuation<TRequest, TResponse> continuation
    )
    {
        if ((request as IMessage)?.Descriptor.FindFieldByName("request_id") is not { } field)
        {
            return continuation(request, context);
        }

        if (field.Accessor.GetValue((IMessage)request) is "")
        {
            // The caller may send the same object again, as a new change.
            request = ((IDeepCloneable<TRequest>)request).Clone();
            field.Accessor.SetValue((IMessage)request, $"{Guid.NewGuid()}");
        }

        var call = continuation(request, context);
        return new(
            Retry(),
            call.ResponseHeadersAsync,
            () => call.GetStatus(),
            () => call.GetTrailers(),
            () => call.Dispose()
        );

        async Task<TResponse> Retry()
        {
            var cancel = context.Options.CancellationToken;
            RpcException? first = null;
            for (var attempt = 1; ; attempt++)
            {
                try
                {
                    return await call;
                }
                catch (RpcException failure)
                    when (!cancel.IsCancellationRequested && (first is null ? MayHaveArrived(failure) : IsLost(failure))
                    )
                {
                    first ??= failure;
                    if (attempt == MaxAttempts || failure.StatusCode == StatusCode.DeadlineExceeded)
                    {
                        throw CreateUnconfirmed(first);
                    }
                }

                await Task.Delay(pause, cancel);
                call = continuation(request, context);
            }
        }
    }

    /// <summary>Returns true if the connection or the server failed. A call that its caller has disposed is cancelled without a cause.</summary>
    private static bool IsLost(RpcException failure) =>
        RpcFailure.IsInterrupted(failure)
        && failure is not { StatusCode: StatusCode.Cancelled, Status.DebugException: null };

    private static bool MayHaveArrived(RpcException failure)
    {
        var cause = failure.Status.DebugException;
        var isUnsent =
            cause
            is SocketException
                or HttpRequestException
                {
                    HttpRequestError: HttpRequestError.NameResolutionError
                        or HttpRequestError.ConnectionError
                        or HttpRequestError.SecureConnectionError
                };
        return IsLost(failure) && !isUnsent && !RpcFailure.HasNotConnected(failure);
    }

    private static ClientException CreateUnconfirmed(RpcException failure)
    {
        var reason =
            failure.StatusCode == StatusCode.DeadlineExceeded
                ? "the server did not answer in time"
                : RpcFailure.Reason(failure);
        return new(
            StatusCode.Unavailable,
            $"{reason}; the change may have arrived anyway, so look at the sweep before you repeat it"
        );
    }
}
