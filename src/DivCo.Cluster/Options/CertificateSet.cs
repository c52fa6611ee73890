using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace DivCo.Cluster.Options;

/// <summary>A server's certificates, all read from their files at the same time.</summary>
/// <param name="Trust">Checks the certificates of other servers.</param>
/// <param name="OwnChain">Certificate and intermediate authorities for connections with silos and gateways.</param>
/// <param name="ApiChain">The same for clients of the public API.</param>
internal sealed record CertificateSet(
    PeerTrust Trust,
    SslStreamCertificateContext OwnChain,
    SslStreamCertificateContext ApiChain
) : IDisposable
{
    public X509Certificate2 Own => OwnChain.TargetCertificate;

    public X509Certificate2 Api => ApiChain.TargetCertificate;

    /// <exception cref="TlsException">A file is missing, unreadable or invalid. The message lists every such file.</exception>
    public static CertificateSet Read(TlsFiles files, DateTimeOffset now)
    {
        List<string> errors = [];
        var read = ReadAuthorities(files.Authority, errors);
        var trust = new PeerTrust(read ?? []);
        var ownChain = Try(errors, files.Certificate, () => ReadChain(files.Certificate, files.Key));
        var apiChain = Try(errors, files.ApiCertificate, () => ReadChain(files.ApiCertificate, files.ApiKey));
        var own = ownChain?.TargetCertificate;
        var api = apiChain?.TargetCertificate;

        // Report a certificate that other servers would reject now. Otherwise connections would fail later without a clear reason.
        if (
            read is not null
            && own is not null
            && (Validate(PeerTrust.ServerPurpose) ?? Validate(PeerTrust.ClientPurpose)) is { } refusal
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
            ? new CertificateSet(trust, ownChain!, apiChain!)
            : throw new TlsException(string.Join("; ", errors) + "; 'divco certs' creates development certificates");

        string? Validate(Oid purpose) => trust.Validate(own, ownChain!.IntermediateCertificates, purpose, now);
    }

    /// <summary>Returns a set that trusts only the authorities that a file has now. If the file is invalid, the set trusts nobody.</summary>
    public CertificateSet WithAuthorities(string file) => this with { Trust = new(ReadAuthorities(file, []) ?? []) };

    public void Dispose()
    {
        Own.Dispose();
        Api.Dispose();
    }

    /// <summary>Reads a certificate, and the intermediate authorities that follow it in its file.</summary>
    private static SslStreamCertificateContext ReadChain(string file, string key)
    {
        var all = new X509Certificate2Collection();
        all.ImportFromPemFile(file);
        return SslStreamCertificateContext.Create(X509Certificate2.CreateFromPemFile(file, key), all, offline: true);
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
