using System.Globalization;
using DivCo.Protocol;
using Google.Protobuf.WellKnownTypes;
using Google.Rpc;
using Grpc.Core;

namespace DivCo.Cluster.Server;

internal static class ApiErrors
{
    /// <summary>
    /// Rejects a call before its body is read. The status is in the headers, and the response has no body. gRPC calls this Trailers-Only.
    /// </summary>
    public static void Reject(HttpContext call, StatusCode status, string reason)
    {
        call.Response.ContentType = "application/grpc";
        call.Response.Headers["grpc-status"] = ((int)status).ToString(CultureInfo.InvariantCulture);
        call.Response.Headers["grpc-message"] = Uri.EscapeDataString(reason);
    }

    public static RpcException Refused(string reason) =>
        new(new Grpc.Core.Status(StatusCode.FailedPrecondition, reason));

    public static RpcException NotFound(string id) =>
        new(
            new Grpc.Core.Status(StatusCode.NotFound, $"there is no sweep or trial '{id}'; divco list shows the sweeps")
        );

    /// <summary>Creates an INVALID_ARGUMENT error with all violations as google.rpc.BadRequest.</summary>
    public static RpcException InvalidSpec(IReadOnlyList<Violation> violations)
    {
        var details = new BadRequest();
        details.FieldViolations.AddRange(
            violations.Select(violation => new BadRequest.Types.FieldViolation
            {
                Field = violation.Field,
                Description = violation.Description,
            })
        );
        return new Google.Rpc.Status
        {
            Code = (int)Code.InvalidArgument,
            Message =
                $"the spec has errors ({violations.Count}); the first is {violations[0].Field}: {violations[0].Description}",
            Details = { Any.Pack(details) },
        }.ToRpcException();
    }
}
