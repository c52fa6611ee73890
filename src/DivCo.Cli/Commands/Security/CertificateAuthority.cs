using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using DivCo.Cluster.Options;

namespace DivCo.Cli.Commands;

/// <summary>
/// A certificate authority for development and small clusters, with ECDSA P-256 keys. It signs all certificates itself, without
/// intermediate authorities.
/// </summary>
internal sealed class CertificateAuthority(X509Certificate2 certificate) : IDisposable
{
    /// <summary>Certificates are valid from five minutes before they are issued, because the clocks of other machines may be slow.</summary>
    private static readonly TimeSpan _slack = TimeSpan.FromMinutes(5);

    public X509Certificate2 Certificate => certificate;

    public static CertificateAuthority Create(DateTimeOffset now, TimeSpan life)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = new CertificateRequest("CN=DivCo.Cluster development CA", key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(true, true, 0, critical: true));
        request.CertificateExtensions.Add(
            new X509KeyUsageExtension(X509KeyUsageFlags.KeyCertSign | X509KeyUsageFlags.CrlSign, critical: true)
        );
        request.CertificateExtensions.Add(new X509SubjectKeyIdentifierExtension(request.PublicKey, critical: false));
        return new CertificateAuthority(request.CreateSelfSigned(now - _slack, now + life));
    }

    /// <summary>
    /// Issues a certificate that silos and gateways use for connections between each other, as client and as server.
    /// </summary>
    public X509Certificate2 IssueSilo(IReadOnlyList<string> hosts, DateTimeOffset now, TimeSpan life) =>
        Issue(
            "DivCo.Cluster silo",
            [PeerTrust.SiloName, .. hosts],
            [PeerTrust.ServerPurpose, PeerTrust.ClientPurpose],
            now,
            life
        );

    /// <summary>
    /// Issues a certificate for the public API. <paramref name="hosts"/> are the names and addresses that users connect to.
    /// </summary>
    public X509Certificate2 IssueApi(IReadOnlyList<string> hosts, DateTimeOffset now, TimeSpan life) =>
        Issue("DivCo.Cluster API", hosts, [PeerTrust.ServerPurpose], now, life);

    public void Dispose() => certificate.Dispose();

    private X509Certificate2 Issue(
        string name,
        IReadOnlyList<string> hosts,
        OidCollection purposes,
        DateTimeOffset now,
        TimeSpan life
    )
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = new CertificateRequest($"CN={name}", key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(false, false, 0, critical: true));
        request.CertificateExtensions.Add(
            new X509KeyUsageExtension(X509KeyUsageFlags.DigitalSignature, critical: true)
        );
        request.CertificateExtensions.Add(new X509EnhancedKeyUsageExtension(purposes, critical: false));
        request.CertificateExtensions.Add(Names(hosts));
        request.CertificateExtensions.Add(
            X509AuthorityKeyIdentifierExtension.CreateFromCertificate(certificate, true, false)
        );

        // Let the certificate expire no later than the authority's own certificate. Clients would reject it after that anyway.
        var end = now + life;
        var last = new DateTimeOffset(certificate.NotAfter.ToUniversalTime());
        using var issued = request.Create(certificate, now - _slack, end < last ? end : last, SerialNumber());
        return issued.CopyWithPrivateKey(key);
    }

    private static X509Extension Names(IReadOnlyList<string> hosts)
    {
        var names = new SubjectAlternativeNameBuilder();
        foreach (var host in hosts)
        {
            if (IPAddress.TryParse(host, out var address))
            {
                names.AddIpAddress(address);
            }
            else
            {
                names.AddDnsName(host);
            }
        }

        return names.Build();
    }

    /// <summary>Returns a random number of 16 bytes. Its first bit is 0, because serial numbers must be positive.</summary>
    private static byte[] SerialNumber()
    {
        var number = RandomNumberGenerator.GetBytes(16);
        number[0] = (byte)((number[0] & 0x7f) | 0x40);
        return number;
    }
}
