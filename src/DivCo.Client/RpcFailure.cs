using System.Net.Sockets;
using DivCo.Cli.Output;
using Google.Rpc;
using Grpc.Core;

namespace DivCo.Cli.Connection;

/// <summary>Turns failed calls into error messages and exit codes.</summary>
internal static class RpcFailure
{
    public static ExitCode Explain(RpcException failure, Uri? server, Terminal terminal)
    {
        var violations = failure.GetRpcStatus()?.GetDetail<BadRequest>()?.FieldViolations;
        foreach (var violation in violations ?? [])
        {
            terminal.Write(new Message(MessageKind.Error, violation.Description) { Field = violation.Field });
        }

        if (violations is null or [])
        {
            terminal.WriteError(
                failure switch
                {
                    { StatusCode: StatusCode.DeadlineExceeded } =>
                        $"{server} did not answer in time: it's busy, or waits for another server that is down; try again",

                    _ when HasNotConnected(failure) =>
                        $"cannot connect to {server} within {ClusterConnection.ConnectTimeout.TotalSeconds:0} s: it is overloaded or frozen, or its network is down; try again, or name another server with --server",

                    // A server can also answer with the status Unavailable. But if the status contains an exception of this process, no server
                    // answered.
                    { StatusCode: StatusCode.Unavailable, Status.DebugException: not null } =>
                        $"no server answers at {server}: {Reason(failure)}; start one with 'divco serve', or name one with --server; for the sweeps of a 'divco run', name their folder with --results",
                    { Status.Detail: "" } =>
                        $"the call to {server} failed without a reason ({failure.StatusCode}); try again",
                    _ => failure.Status.Detail,
                }
            );
        }

        return GetExitCode(failure);
    }

    /// <summary>Returns why a call failed: a message of the server, or of the operating system, such as "Connection refused".</summary>
    public static string Reason(RpcException failure) =>
        failure.Status.DebugException?.GetBaseException() is SocketException system
            ? system.Message
            : failure.Status.Detail;

    public static bool IsUnreachable(RpcException failure) =>
        failure.StatusCode is StatusCode.Unavailable or StatusCode.DeadlineExceeded || HasNotConnected(failure);

    /// <summary>Returns whether a call failed because connecting took too long. gRPC then reports the status Cancelled, without a message.</summary>
    private static bool HasNotConnected(RpcException failure) =>
        failure is { StatusCode: StatusCode.Cancelled, Status.DebugException: OperationCanceledException };

    private static ExitCode GetExitCode(RpcException failure) =>
        failure.StatusCode switch
        {
            StatusCode.NotFound => ExitCode.NotFound,
            StatusCode.InvalidArgument or StatusCode.AlreadyExists or StatusCode.OutOfRange => ExitCode.Usage,
            _ when IsUnreachable(failure) => ExitCode.Unreachable,
            _ => ExitCode.Failed,
        };
}
