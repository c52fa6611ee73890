using System.Net;

namespace DivCo.Board;

/// <summary>
/// The host names under which the board answers. An attacker's website could let its own name point to this machine. The browser would then allow
/// the website to read the board (DNS rebinding). IP addresses and names with a TLS certificate are safe from this, so they are always allowed.
/// </summary>
/// <param name="Names">Further names that the user trusts, separated by commas. Null if there are none.</param>
public sealed record AllowedHosts(string? Names)
{
    /// <summary>A regular expression for <see cref="Names"/>. A wildcard needs a domain, because <c>*</c> alone would turn the check off.</summary>
    public const string Pattern = @"\A(?:(?:\*\.[\w-]+\.)?[\w-]+(?:\.[\w-]+)*(?:,|\z))+\z";

    public const string Help = "Host names under which browsers may open the pages without https, such as a proxy's";

    public const string Rule =
        "must be host names without a scheme or port, separated by commas, such as node7,*.example.org";

    internal bool Allows(HttpRequest request) =>
        request.IsHttps
        || IPAddress.TryParse(request.Host.Host.Trim('[', ']'), out _)
        || (
            request.Host.Host.Length > 0
            && HostString.MatchesAny(request.Host.Host, ["localhost", .. Names?.Split(',') ?? []])
        );
}
