using DivCo.Cluster.Options;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>
/// Authentication and rate limiting of the public API, applied before the request body is read. Anybody who reaches the port can check
/// health. All other calls need a token, or the cluster's key, which only the user running the cluster has.
/// </summary>
/// <param name="isOpen">True if the server runs with <c>--insecure</c>, which lets everybody in.</param>
internal sealed class AccessGate(
    AccessLog log,
    RateLimits limits,
    TimeProvider time,
    ClusterKey key,
    bool isOpen = false,
    CurrentTokens? tokens = null
)
{
    private const string Health = "/grpc.health.v1.Health";
    private static readonly object _caller = new(),
        _revoked = new();

    /// <summary>Returns the caller of a call that <see cref="Authenticate"/> has admitted.</summary>
    public static Caller CallerOf(HttpContext call) => (Caller)call.Items[_caller]!;

    /// <summary>
    /// Returns why a call was cancelled after it was admitted, for example because its token was revoked. Null if the call can continue.
    /// </summary>
    public static string? RevocationOf(HttpContext call) => (string?)call.Items[_revoked];

    public async Task Authenticate(HttpContext call, RequestDelegate next)
    {
        IDisposable lease;
        Caller caller;
        try
        {
            (caller, lease) = Admit(call);
            call.Items[_caller] = caller;
        }
        catch (RpcException refused)
        {
            ApiErrors.Reject(call, refused.StatusCode, refused.Status.Detail);
            return;
        }

        using (lease)
        {
            if (caller.Token is { } token)
            {
                await PassWhileAuthorized(call, token, next);
            }
            else
            {
                await next(call);
            }
        }

        if (!IsHealthCheck(call))
        {
            log.LogIfUndecoded(call);
        }
    }

    private static bool IsHealthCheck(HttpContext call) =>
        call.Request.Path.StartsWithSegments(Health, StringComparison.Ordinal);

    /// <summary>Runs the call and rechecks its token periodically. A revoked or expired token also ends its open streams.</summary>
    private async Task PassWhileAuthorized(HttpContext call, string token, RequestDelegate next)
    {
        var method = call.Request.Path.Value ?? "";
        using var revoked = CancellationTokenSource.CreateLinkedTokenSource(call.RequestAborted);
        call.RequestAborted = revoked.Token;
        await using var timer = time.CreateTimer(
            _ =>
            {
                if (AccessRules.Authorize(tokens!.Current, token, method, time.GetUtcNow()).Refusal is { } refusal)
                {
                    call.Items[_revoked] = refusal;
                    revoked.Cancel();
                }
            },
            null,
            CurrentTokens.Freshness,
            CurrentTokens.Freshness
        );
        await next(call);
    }

    private (Caller Caller, IDisposable Lease) Admit(HttpContext call)
    {
        var address = call.Connection.RemoteIpAddress;
        if (IsHealthCheck(call))
        {
            return (new Caller("health"), limits.Acquire($"the health check from {address}"));
        }

        if (key.IsOwner(call))
        {
            return (new Caller(TokenHolder.Local) { IsOwner = true }, limits.Acquire(TokenHolder.Local));
        }

        if (tokens is null && isOpen)
        {
            return (new Caller(TokenHolder.Anyone), limits.Acquire($"{TokenHolder.Anyone} at {address}"));
        }

        string? authorization = call.Request.Headers.Authorization;
        var (holder, refusal) = tokens is null
            ? (null, ExplainKey())
            : AccessRules.Authorize(tokens.Current, authorization, call.Request.Path.Value ?? "", time.GetUtcNow());
        if (refusal is null)
        {
            var name = holder!.OwnerName;
            var caller = new Caller(name)
            {
                Token = authorization,
                Role = holder!.Role,
                Team = holder.Team,
            };
            return (caller, limits.Acquire(name));
        }

        // Rate-limit failed attempts too, which slows down guessing and keeps the log small.
        limits.Acquire($"the unauthenticated client at {address}").Dispose();
        log.LogDenial(holder?.Name, $"{address}:{call.Connection.RemotePort}", call.Request.Path, refusal);
        throw new RpcException(
            new Status(holder is null ? StatusCode.Unauthenticated : StatusCode.PermissionDenied, refusal)
        );
    }

    private string ExplainKey() =>
        key.ClientFile is { } file
            ? $"only the user running this server has access; divco finds the key automatically. Other programs on this machine send 'authorization: Bearer KEY', with the key from the file {file}"
            : "only the user running this server has access, but the server hasn't saved its key; try again once it's up, or see its log";
}

/// <param name="Name">Name that identifies the caller. All callers admitted by <c>--insecure</c> have the same name.</param>
internal sealed record Caller(string Name)
{
    /// <summary>True for the user who runs the cluster, calling from the server's own machine.</summary>
    public bool IsOwner { get; init; }

    public AccessRole Role { get; init; } = AccessRole.Operator;

    /// <summary>The team in the caller's token. Null if the token has no team.</summary>
    public string? Team { get; init; }

    /// <summary>The authorization header that admitted the call. Null if the call needed no authorization.</summary>
    public string? Token { get; init; }
}
