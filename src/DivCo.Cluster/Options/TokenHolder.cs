using DivCo.Protocol;

namespace DivCo.Cluster.Options;

/// <summary>The user or program that a token was created for.</summary>
/// <param name="Until">The token's expiry time. Null if the token never expires.</param>
/// <param name="Team">The holder's team. Null if the holder has no team.</param>
internal sealed record TokenHolder(string Name, AccessRole Role, DateTimeOffset? Until = null, string? Team = null)
{
    /// <summary>The names of callers without a token.</summary>
    public const string Local = "local",
        Anyone = "anyone";

    /// <summary>The holder's own limits. Null if there are none.</summary>
    public Quota? Quota { get; init; }

    /// <summary>The name under which the holder owns sweeps. It never equals that of a caller without a token.</summary>
    public string OwnerName => Name is Local or Anyone ? $"{Name} (token)" : Name;
}
