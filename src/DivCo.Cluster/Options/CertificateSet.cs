using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace DivCo.Cluster.Options;

/// <summary>A server's certificates, all read from their files at the same time.</summary>
/// <param name="Trust">Checks the certificates of other servers.</param>
/// <param name="Own">Certificate for connections with silos and gateways.</param>
/// <param name="Api">Certificate for clients of the public API.</param>
internal sealed record CertificateSet(PeerTrust Trust, X509Certificate2 Own, X509Certificate2 Api) : IDisposable
{
    /// <exception cref="TlsException">A file is missing, unreadable or invalid. The message lists every such file.</exception>
    public static CertificateSet Read(TlsFiles files, DateTimeOffset now)
    {
        List<string> errors = [];
        var read = ReadAuthorities(files.Authority, errors);
        var trust = new PeerTrust(read ?? []);
        var own = Try(errors, files.Certificate, () =>
            X509Certificate2.CreateFromPemFile(files.Certificate, files.Key)
        );
        var api = Try(errors, files.ApiCertificate, () =>
            X509Certificate2.CreateFromPemFile(files.ApiCertificate, files.ApiKey)
        );

        // Report a certificate that other servers would reject now. Otherwise connections would fail later without a clear reason.
        if (
            read is not null
            && own is not null
            && (trust.Validate(own, PeerTrust.ServerPurpose, now) ?? trust.Validate(own, PeerTrust.ClientPurpose, now))
                is { } refusal
        )
        {
            errors.Add($"{files.Certificate}: other servers would reject this certificate: {refusal}");
        }

        if (
            api is not null
            && (api.NotAfter.ToUniversalTime() <= now.UtcDateTime || api.NotBefore.ToUniversalTime() > now.UtcDateTime)
        )
        {
            errors.Add(
                $"{files.ApiCertificate}: valid from {api.NotBefore.ToUniversalTime():u} to {api.NotAfter.ToUniversalTime():u}, but not now"
            );
        }

        if (errors.Count > 0 && new[] { own, api }.Any(one => one?.NotBefore.ToUniversalTime() > now.UtcDateTime))
        {
            errors.Add($"this machine's clock shows {now:u}; if it's behind, set it, for example with NTP");
        }

        return errors.Count == 0
            ? new CertificateSet(trust, own!, api!)
            : throw new TlsException(string.Join("; ", errors) + "; 'divco certs' creates development certificates");
    }

    /// <summary>Returns a set that trusts only the authorities that a file has now. If the file is invalid, the set trusts nobody.</summary>
    public CertificateSet WithAuthorities(string file) => this with { Trust = new(ReadAuthorities(file, []) ?? []) };

    public void Dispose()
    {
        Own.Dispose();
        Api.Dispose();
    }

    private static X509Certificate2Collection? ReadAuthorities(string file, List<string> errors) =>
        Try(errors, file, () =>
        {
            var authorities = new X509Certificate2Collection();
            authorities.ImportFromPemFile(file);
            return authorities.Count > 0
                ? authorities
                : throw new CryptographicException("the file has no certificate");
        });

    private static T? Try<T>(List<string> errors, string file, Func<T> read)
        where T : class
    {
        try
        {
            return read();
        }
        catch (Exception e)
            when (e is IOException or UnauthorizedAccessException or CryptographicException or ArgumentException)
        {
            errors.Add($"{file}: {e.Message}");
            return null;
        }
    }
}
