using System.Net.Sockets;
using DivCo.Protocol;
using Google.Rpc;
using Grpc.Core;

namespace DivCo.Client;

/// <summary>The causes of failed calls.</summary>
public static class RpcFailure
{
    /// <summary>Returns all errors of a refused spec or request, each with its field. Empty for other failures.</summary>
    public static IReadOnlyList<Violation> ListViolations(this RpcException failure)
    {
        var violations = failure.GetRpcStatus()?.GetDetail<BadRequest>()?.FieldViolations ?? [];
        return [.. violations.Select(one => new Violation(one.Field, one.Description))];
    }

    /// <summary>Returns why a call failed: a message of the server, or of the operating system, such as "Connection refused".</summary>
    public static string Reason(RpcException failure) =>
        failure.Status.DebugException?.GetBaseException() is SocketException system
            ? system.Message
            : failure.Status.Detail;

    public static bool IsUnreachable(RpcException failure) =>
        failure.StatusCode is StatusCode.Unavailable or StatusCode.DeadlineExceeded || HasNotConnected(failure);

    /// <summary>Returns whether a call failed because connecting took too long. gRPC then reports the status Cancelled, without a message.</summary>
    public static bool HasNotConnected(RpcException failure) =>
        failure is { StatusCode: StatusCode.Cancelled, Status.DebugException: OperationCanceledException };

    /// <summary>Returns whether the connection or the server may be the cause. Depending on the moment, gRPC reports that with different codes.</summary>
    internal static bool IsInterrupted(RpcException failure) =>
        failure is not ClientException
        && (IsUnreachable(failure) || failure.StatusCode is StatusCode.Cancelled or StatusCode.Internal);
}
