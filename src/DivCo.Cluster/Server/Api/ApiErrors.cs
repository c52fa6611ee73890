using System.Globalization;
using System.Text;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;
using Google.Rpc;
using Grpc.Core;

namespace DivCo.Cluster.Server;

internal static class ApiErrors
{
    /// <summary>Limit for the errors in a status message. It travels twice in the headers, and many clients accept only 8 KiB of those.</summary>
    private const int MaxMessageBytes = 2000;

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

    /// <summary>Creates an INVALID_ARGUMENT error with the first violations as google.rpc.BadRequest.</summary>
    public static RpcException InvalidSpec(IReadOnlyList<Violation> violations)
    {
        var details = new BadRequest();
        details.FieldViolations.AddRange(
            violations
                .Take(SweepLimits.MaxErrors)
                .Select(violation => new BadRequest.Types.FieldViolation
                {
                    Field = violation.Field,
                    Description = violation.Description,
                })
        );
        return new Google.Rpc.Status
        {
            Code = (int)Code.InvalidArgument,
            Message = Describe(violations),
            Details = { Any.Pack(details) },
        }.ToRpcException();
    }

    /// <summary>Lists the violations for clients that only show the message, one in each line.</summary>
    private static string Describe(IReadOnlyList<Violation> violations)
    {
        List<string> lines = [$"the request has {CountText.Format(violations.Count, "error")}:"];
        var bytes = 0;
        foreach (var (index, violation) in violations.Index())
        {
            bytes += Encoding.UTF8.GetByteCount($"{violation}\n");
            if (index == SweepLimits.MaxErrors || (index > 0 && bytes > MaxMessageBytes))
            {
                lines.Add(
                    $"and {violations.Count - index} more; the status's details have up to {SweepLimits.MaxErrors}, as google.rpc.BadRequest"
                );
                break;
            }

            lines.Add($"{violation}");
        }

        return string.Join('\n', lines);
    }
}
