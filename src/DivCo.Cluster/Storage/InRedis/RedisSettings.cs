using System.Net.Security;
using System.Security.Cryptography.X509Certificates;
using DivCo.Formats;
using StackExchange.Redis;

namespace DivCo.Cluster.Storage;

/// <summary>Address and credentials of a Redis server.</summary>
/// <param name="Endpoints">
/// One or more host:port, separated by commas. StackExchange.Redis options such
/// as ssl=true may follow. May contain a password, so treat it as a secret.
/// </param>
/// <param name="User">User name for Redis' access control lists (ACL). Null for the default user.</param>
/// <param name="PasswordFile">
/// File that contains only the password. Null if Redis needs no password, or if the endpoints contain the password.
/// </param>
/// <param name="AuthorityFile">PEM file of the authority that issued the server's TLS certificate. Null to trust the system's authorities.</param>
internal sealed record RedisSettings(string Endpoints, string? User, string? PasswordFile, string? AuthorityFile)
{
    /// <summary>The certificate that Redis showed to the newest connection. Null before the first one, or without an authority file.</summary>
    public X509Certificate2? Certificate { get; private set; }

    /// <summary>Why the newest connection has rejected the certificate of Redis. Null if it hasn't.</summary>
    public string? CertificateFault { get; private set; }

    /// <exception cref="RedisException">The endpoints or one of the files are invalid.</exception>
    public ConfigurationOptions ToConfiguration()
    {
        try
        {
            var options = ConfigurationOptions.Parse(Endpoints);
            options.ClientName = "divco-server";
            options.User = User ?? options.User;
            options.Password = PasswordFile is null
                ? options.Password
                : File.ReadAllText(PasswordFile).TrimEnd('\r', '\n');

            // Don't give up if Redis is unreachable: calls fail until it answers, but the connection keeps retrying.
            options.AbortOnConnectFail = false;
            options.ConnectRetry = 1;
            options.ConnectTimeout = 3000;
            options.AsyncTimeout = 5000;
            options.SyncTimeout = 5000;
            options.KeepAlive = 5;
            options.ConfigCheckSeconds = 5; // the time until it notices that a replica has become the primary
            options.ReconnectRetryPolicy = new ExponentialRetry(250, 2000);
            options.BacklogPolicy = BacklogPolicy.FailFast;
            if (AuthorityFile is not null)
            {
                options.Ssl = true;
                TrustOnly(options, AuthorityFile);
            }

            return options;
        }
        catch (Exception e)
            when (e
                    is ArgumentException
                        or IOException
                        or UnauthorizedAccessException
                        or System.Security.Cryptography.CryptographicException
            )
        {
            throw new RedisException($"--redis: {e.Message}", e);
        }
    }

    private void TrustOnly(ConfigurationOptions options, string authorityFile)
    {
        var authorities = new X509Certificate2Collection();
        authorities.ImportFromPemFile(authorityFile);
        options.SslClientAuthenticationOptions = host =>
            new() { TargetHost = host, CertificateChainPolicy = ChainPolicy.TrustOnly(authorities) };
        options.CertificateValidation += NoteCertificate;
    }

    /// <summary>Keeps the result of .NET's validation, and returns it.</summary>
    private bool NoteCertificate(object sender, X509Certificate? shown, X509Chain? chain, SslPolicyErrors errors)
    {
        if (errors != SslPolicyErrors.None)
        {
            var details = chain?.ChainStatus.Select(status => status.StatusInformation.Trim()) ?? [];
            CertificateFault = string.Join(", ", [$"{errors}", .. details]);
            return false;
        }

        CertificateFault = null;
        Certificate = X509CertificateLoader.LoadCertificate(shown!.GetRawCertData()); // a copy, because the connection disposes its own
        return true;
    }
}
