using DivCo.Formats;

namespace DivCo.Cluster.Options;

/// <summary>The user or program that a token was created for.</summary>
/// <param name="Until">The token's expiry time. Null if the token never expires.</param>
/// <param name="Team">The holder's team. Null if the holder has no team.</param>
internal sealed record TokenHolder(string Name, AccessRole Role, DateTimeOffset? Until = null, string? Team = null)
{
    /// <summary>The names of callers without a token.</summary>
    public const string Local = "local",
        Anyone = "anyone";

    /// <summary>The name under which the holder owns sweeps. It never equals that of a caller without a token.</summary>
    public string OwnerName => ToOwnerName(Name);

    public static string ToOwnerName(string user) => user is Local or Anyone ? $"{user} (token)" : user;
}
