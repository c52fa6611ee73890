using DivCo.Api.V1;
using DivCo.Cluster.Options;
using DivCo.Formats;

namespace DivCo.Cluster.Server;

/// <summary>The role that each method of the public API requires. Methods that aren't listed require the highest role.</summary>
internal static class AccessRules
{
    private static readonly Dictionary<string, AccessRole> _roles = new(StringComparer.Ordinal)
    {
        ["/divco.v1.SweepService/Get"] = AccessRole.Viewer,
        ["/divco.v1.SweepService/GetWhole"] = AccessRole.Viewer,
        ["/divco.v1.SweepService/List"] = AccessRole.Viewer,
        ["/divco.v1.SweepService/Watch"] = AccessRole.Viewer,
        ["/divco.v1.SweepService/Logs"] = AccessRole.Viewer,
        ["/divco.v1.SweepService/ListTrials"] = AccessRole.Viewer,
        ["/divco.v1.SweepService/GetTrial"] = AccessRole.Viewer,
        ["/divco.v1.SweepService/History"] = AccessRole.Viewer,
        ["/divco.v1.SweepService/Extend"] = AccessRole.Submitter,
        ["/divco.v1.SweepService/PlanExtension"] = AccessRole.Submitter,
        ["/divco.v1.SweepService/PlanResumption"] = AccessRole.Submitter,
        ["/divco.v1.SweepService/Submit"] = AccessRole.Submitter,
        ["/divco.v1.SweepService/Stop"] = AccessRole.Submitter,
        ["/divco.v1.SweepService/Resume"] = AccessRole.Submitter,
        ["/divco.v1.SweepService/Delete"] = AccessRole.Submitter,
        ["/divco.v1.SweepService/DeleteTrials"] = AccessRole.Submitter,
        ["/divco.v1.TransferService/Upload"] = AccessRole.Submitter,
        ["/divco.v1.TransferService/Download"] = AccessRole.Viewer,
        ["/divco.v1.TransferService/Export"] = AccessRole.Viewer,
        ["/divco.v1.CheckpointService/List"] = AccessRole.Viewer,
        ["/divco.v1.CheckpointService/ListSamples"] = AccessRole.Viewer,
        ["/divco.v1.CheckpointService/DownloadSample"] = AccessRole.Viewer,
        ["/divco.v1.ClusterService/ListDevices"] = AccessRole.Viewer,
        ["/divco.v1.ClusterService/FindProbe"] = AccessRole.Viewer,
        ["/divco.v1.ClusterService/GetAccess"] = AccessRole.Viewer,
        ["/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"] = AccessRole.Viewer,
        ["/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo"] = AccessRole.Viewer,
    };

    public static AccessRole RoleFor(string method) => _roles.GetValueOrDefault(method, AccessRole.Operator);

    /// <summary>Returns whether a call can change something. Such calls go into the audit log.</summary>
    public static bool IsChange(string method) => RoleFor(method) > AccessRole.Viewer;

    /// <summary>Decides whether a call is allowed.</summary>
    /// <param name="authorization">The authorization header, such as <c>Bearer divco_...</c>. Null if the call has none.</param>
    /// <returns>
    /// The token's holder, and the reason if the call is denied. The holder is null if the token is missing, unknown or expired.
    /// </returns>
    public static (TokenHolder? Holder, string? Refusal) Authorize(
        TokenFile tokens,
        string? authorization,
        string method,
        DateTimeOffset now
    )
    {
        const string Scheme = "Bearer ";
        const int MaxLength = 256;
        if (authorization is null)
        {
            return (null, "the call has no token; set DIVCO_TOKEN, or send 'authorization: Bearer <token>'");
        }

        if (
            !authorization.StartsWith(Scheme, StringComparison.OrdinalIgnoreCase)
            || authorization.Length > MaxLength
            || tokens.Find(authorization[Scheme.Length..].Trim()) is not { } holder
        )
        {
            return (
                null,
                $"unknown token; a new one works after {CurrentTokens.Freshness.TotalSeconds} s; otherwise ask an operator for another ('divco token')"
            );
        }

        if (holder.Until <= now)
        {
            return (
                null,
                $"the token of {holder.Name} expired at {holder.Until:u}; ask an operator for a new one ('divco token')"
            );
        }

        return holder.Role >= RoleFor(method)
            ? (holder, null)
            : (
                holder,
                $"{holder.Name} has the role {FormatRole(holder.Role)}, but {method} requires {FormatRole(RoleFor(method))}"
            );
    }

    /// <summary>Checks whether a caller may change, stop or delete this sweep. Only for callers whose role allows changes in general.</summary>
    /// <param name="submitter">Null if the submitter isn't known.</param>
    /// <returns>The reason for the refusal. Null if the caller may change the sweep.</returns>
    public static string? CheckMayChange(Caller caller, string sweep, string? submitter)
    {
        if (caller.Role == AccessRole.Operator || caller.Name == submitter)
        {
            return null;
        }

        return submitter is null
            ? $"{sweep} has no submitter on record, so only an operator may change, stop or delete it; you are {caller.Name}"
            : $"{sweep} belongs to {submitter}: only {submitter} or an operator may change, stop or delete it; you are {caller.Name}";
    }

    /// <summary>Checks whether a caller may get a sweep's logs, code and stored configs. Any of them may hold a secret that divco doesn't know.</summary>
    /// <returns>The reason for the refusal. Null if the caller may get them.</returns>
    public static string? CheckMayReadPrivate(Caller caller, Sweep sweep)
    {
        var status = sweep.Status;
        var isOwner = status.HasSubmittedBy && status.SubmittedBy == caller.Name;
        var isOfTeam = status.HasTeam && status.Team == caller.Team;
        return caller.Role == AccessRole.Operator || isOwner || isOfTeam
            ? null
            : $"only the submitter of {sweep.Id}, their team and operators get its logs, code and configs; you are {caller.Name}";
    }

    private static string FormatRole(AccessRole role) => role.ToString().ToLowerInvariant();
}
