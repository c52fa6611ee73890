using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using DivCo.Cli.Output;
using DivCo.Protocol;
using Grpc.Core;
using Grpc.Core.Interceptors;

namespace DivCo.Cli.Connection;

/// <summary>The certificate authority and the token that a command uses to connect to a server.</summary>
/// <param name="Authority">PEM file of the certificate authority to trust. Null to trust those of the system.</param>
/// <param name="Token">The user's API token. Null to call the server without one.</param>
internal sealed record Credentials(string? Authority, string? Token)
{
    public static readonly Credentials None = new(null, null);

    /// <exception cref="CommandException">The token would be sent unencrypted over a network.</exception>
    public static Credentials Create(Uri server, string? authority, string? token) =>
        token is { Length: > 0 } && server.Scheme != Uri.UriSchemeHttps && !server.IsLoopback
            ? throw new CommandException(
                ExitCode.Usage,
                $"--server {server}: the token would be sent unencrypted; use https://, or unset DIVCO_TOKEN"
            )
            : new Credentials(authority is { Length: > 0 } ? authority : null, token is { Length: > 0 } ? token : null);

    /// <summary>True if <see cref="Token"/> is a key that only works with this user's own servers on this machine.</summary>
    private bool IsLocalKey { get; init; }

    /// <summary>
    /// Returns the credentials for a server. If the user has no token, but started this server on this machine, uses the key that the server has
    /// written for this user.
    /// </summary>
    /// <exception cref="CommandException">Another user listens on the server's port, and would get the token.</exception>
    public Credentials For(Uri server)
    {
        var known = Token is null ? this with { Token = LocalKey.Find(server), IsLocalKey = true } : this;
        known.ThrowIfUntrustedUser(server);
        return known;
    }

    private void ThrowIfUntrustedUser(Uri server)
    {
        if (
            Token is not null
            && server.IsLoopback
            && server.Scheme == Uri.UriSchemeHttp
            && PortHolder.FindUntrustedUser(server.Port, IsLocalKey) is { } untrustedUser
        )
        {
            throw new CommandException(
                ExitCode.Unreachable,
                $"--server {server}: user {untrustedUser} listens on this port, so the token was not sent; start your own server, or give its address"
            );
        }
    }

    /// <summary>Returns TLS options that only trust <see cref="Authority"/>. Null to trust the authorities of the system.</summary>
    public SslClientAuthenticationOptions? CreateTlsOptions()
    {
        if (Authority is null)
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
            throw new CommandException(ExitCode.Usage, $"--ca {Authority}: {e.Message}");
        }

        var policy = new X509ChainPolicy
        {
            TrustMode = X509ChainTrustMode.CustomRootTrust,
            RevocationMode = X509RevocationMode.NoCheck,
        };
        policy.CustomTrustStore.AddRange(authorities);
        return new SslClientAuthenticationOptions { CertificateChainPolicy = policy };
    }

    /// <summary>
    /// Adds the token to every call. Before each call, checks that no other user has taken over the port, because the server may have exited.
    /// </summary>
    public CallInvoker Authorize(CallInvoker invoker, Uri server) =>
        Token is null
            ? invoker
            : invoker.Intercept(headers =>
            {
                ThrowIfUntrustedUser(server);
                headers.Add("authorization", $"Bearer {Token}");
                return headers;
            });
}

/// <summary>
/// Finds out which user listens on a port of this machine. After a server has exited, any other user can listen on its port and collect tokens.
/// </summary>
internal static class PortHolder
{
    private const int LastSystemUser = 999;
    private const string Listens = "0A";

    private static readonly string[] _socketLists = ["/proc/net/tcp", "/proc/net/tcp6"];

    /// <summary>Returns the id of the user who listens on a port. Null if this user can be trusted, or if the kernel's list of sockets can't be read.</summary>
    /// <param name="isOwn">True to trust only the current user. False to also trust root and other system users.</param>
    public static uint? FindUntrustedUser(int port, bool isOwn)
    {
        try
        {
            var strangers =
                from line in _socketLists.Where(File.Exists).SelectMany(File.ReadLines)
                let words = line.Split(' ', StringSplitOptions.RemoveEmptyEntries)
                where words.Length > 7 && words[1].EndsWith($":{port:X4}") && words[3] == Listens
                let user = uint.Parse(words[7])
                where user != PrivateFolder.UserId() && (isOwn || user > LastSystemUser)
                select (uint?)user;
            return strangers.FirstOrDefault();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or FormatException)
        {
            return null;
        }
    }
}
