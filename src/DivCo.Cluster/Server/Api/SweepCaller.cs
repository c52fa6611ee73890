using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>The caller of a request, and its right to change a sweep.</summary>
internal static class SweepCaller
{
    public static Requester GetRequester(ServerCallContext context)
    {
        var caller = AccessGate.CallerOf(context.GetHttpContext());
        return new(caller.Name, caller.Role == AccessRole.Operator, caller.Team);
    }

    public static void RequireMayChange(Sweep sweep, ServerCallContext context)
    {
        if (FindDenial(sweep, context) is { } denial)
        {
            throw new RpcException(new Grpc.Core.Status(StatusCode.PermissionDenied, denial));
        }
    }

    public static string? FindDenial(Sweep sweep, ServerCallContext context)
    {
        var submitter = sweep.Status.HasSubmittedBy ? sweep.Status.SubmittedBy : null;
        return AccessRules.CheckMayChange(AccessGate.CallerOf(context.GetHttpContext()), sweep.Id, submitter);
    }
}
