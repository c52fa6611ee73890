using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using DivCo.Formats;
using Grpc.Core;
using Grpc.Core.Interceptors;

namespace DivCo.Client;

/// <summary>The certificate authority and the token that a client uses to connect to a server.</summary>
/// <param name="Authority">PEM file of the certificate authority to trust. Null to trust those of the system.</param>
/// <param name="Token">The user's API token. Null to call the server without one.</param>
public sealed record Credentials(string? Authority, string? Token)
{
    public static readonly Credentials None = new(null, null);

    /// <summary>The user's API token. A token that was read from a file loses its line end and its byte order mark.</summary>
    public string? Token { get; init; } = Token?.TrimStart('\uFEFF').Trim();

    /// <summary>True if <see cref="Token"/> is a key that only works with this user's own servers on this machine.</summary>
    private bool IsLocalKey { get; init; }

    /// <summary>
    /// Returns the credentials for a server. If the user has no token, but started this server on this machine, uses the key that the server has
    /// written for this user.
    /// </summary>
    /// <exception cref="ClientException">The token would cross a network unencrypted, or another user listens on the server's port.</exception>
    internal Credentials For(Uri server)
    {
        var hasToken = !string.IsNullOrEmpty(Token);
        if (hasToken && server.Scheme != Uri.UriSchemeHttps && !server.IsLoopback)
        {
            throw new ClientException(
                StatusCode.InvalidArgument,
                $"{server}: the token would be sent unencrypted; use https://, or unset DIVCO_TOKEN"
            );
        }

        var known = hasToken ? this : this with { Token = FindLocalKey(server), IsLocalKey = true };
        known.ThrowIfUntrustedUser(server);
        return known;
    }

    /// <summary>Leaves out the token, so that it doesn't end up in a log.</summary>
    public override string ToString() => nameof(Credentials);

    /// <summary>Servers only run on Linux, so other systems have no keys.</summary>
    private static string? FindLocalKey(Uri server) => OperatingSystem.IsLinux() ? LocalKey.Find(server) : null;

    private void ThrowIfUntrustedUser(Uri server)
    {
        if (
            Token is not null
            && server.IsLoopback
            && server.Scheme == Uri.UriSchemeHttp
            && OperatingSystem.IsLinux()
            && PortHolder.FindUntrustedUser(server.Port, IsLocalKey) is { } untrustedUser
        )
        {
            throw new ClientException(
                StatusCode.Unavailable,
                $"{server}: user {untrustedUser} listens on this port, so the token was not sent; start your own server, or give its address"
            );
        }
    }

    /// <summary>Returns TLS options that only trust <see cref="Authority"/>. Null to trust the authorities of the system.</summary>
    internal SslClientAuthenticationOptions? CreateTlsOptions()
    {
        if (string.IsNullOrEmpty(Authority))
        {
            return null;
        }

        var authorities = new X509Certificate2Collection();
        try
        {
            authorities.ImportFromPemFile(Authority);
            if (authorities.Count == 0)
            {
                throw new CryptographicException(
                    "the file has no certificate; expected PEM, such as the ca.crt of divco certs"
                );
            }
        }
        catch (Exception e)
            when (e is IOException or UnauthorizedAccessException or CryptographicException or ArgumentException)
        {
            throw new ClientException(
                StatusCode.InvalidArgument,
                $"the certificate authority {Authority}: {e.Message}"
            );
        }

        return new SslClientAuthenticationOptions { CertificateChainPolicy = ChainPolicy.TrustOnly(authorities) };
    }

    /// <summary>
    /// Adds the token to every call. Before each call, checks that no other user has taken over the port, because the server may have exited.
    /// </summary>
    internal CallInvoker Authorize(CallInvoker invoker, Uri server) =>
        Token is null
            ? invoker
            : invoker.Intercept(headers =>
            {
                ThrowIfUntrustedUser(server);
                return [.. headers, new("authorization", $"Bearer {Token}")];
            });
}
