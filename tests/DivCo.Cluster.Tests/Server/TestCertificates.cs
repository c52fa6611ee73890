using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using DivCo.Cluster.Options;
using DivCo.Cluster.Server;

namespace DivCo.Cluster.Tests.Server;

/// <summary>A test authority with valid and invalid certificates, in the files that a server reads.</summary>
internal sealed class TestCertificates : IDisposable
{
    private const string Server = "1.3.6.1.5.5.7.3.1",
        Client = "1.3.6.1.5.5.7.3.2";
    private readonly X509Certificate2 _authority = CreateAuthority(issuer: null);
    private readonly X509Certificate2? _intermediate;

    public TestCertificates(bool hasIntermediate = false) =>
        _intermediate = hasIntermediate ? CreateAuthority(_authority) : null;

    public X509Certificate2Collection Authorities => [_authority];

    public static ServerCertificates Load(string folder) =>
        ServerCertificates.Load(TlsFiles.InFolder(folder), TimeProvider.System);

    public X509Certificate2 Silo() => Leaf(PeerTrust.SiloName, [Server, Client], 0, 1);

    public X509Certificate2 Expired() => Leaf(PeerTrust.SiloName, [Server, Client], -20, -10);

    public X509Certificate2 NotYet() => Leaf(PeerTrust.SiloName, [Server, Client], 10, 20);

    /// <summary>Creates a certificate signed by the authority, but not for a silo.</summary>
    public X509Certificate2 Api() => Leaf("localhost", [Server], 0, 1);

    /// <summary>Creates a certificate with a silo's name that isn't valid for outgoing connections.</summary>
    public X509Certificate2 ServerOnly() => Leaf(PeerTrust.SiloName, [Server], 0, 1);

    /// <summary>
    /// Writes the same files as <c>divco certs</c> into a folder. If <paramref name="silo"/> isn't null, it's used as the silo's certificate.
    /// </summary>
    public string Write(TemporaryFolder folder, X509Certificate2? silo = null)
    {
        using var own = silo ?? Silo();
        using var api = Api();
        File.WriteAllText(Path.Combine(folder.Path, "ca.crt"), _authority.ExportCertificatePem());
        WriteLeaf(folder, "silo", own);
        WriteLeaf(folder, "api", api);
        return folder.Path;
    }

    public void Dispose()
    {
        _authority.Dispose();
        _intermediate?.Dispose();
    }

    private void WriteLeaf(TemporaryFolder folder, string name, X509Certificate2 leaf)
    {
        using var key = leaf.GetECDsaPrivateKey()!;
        File.WriteAllText(
            Path.Combine(folder.Path, $"{name}.crt"),
            $"{leaf.ExportCertificatePem()}\n{_intermediate?.ExportCertificatePem()}"
        );
        File.WriteAllText(Path.Combine(folder.Path, $"{name}.key"), key.ExportPkcs8PrivateKeyPem());
    }

    private static X509Certificate2 CreateAuthority(X509Certificate2? issuer)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = new CertificateRequest($"CN=tests {Guid.NewGuid()}", key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(true, false, 0, true));
        var now = TimeProvider.System.GetUtcNow();
        if (issuer is null)
        {
            return request.CreateSelfSigned(now.AddDays(-30), now.AddDays(30));
        }

        using var issued = request.Create(issuer, now.AddDays(-29), now.AddDays(29), RandomNumberGenerator.GetBytes(8));
        return issued.CopyWithPrivateKey(key);
    }

    private X509Certificate2 Leaf(string name, string[] purposes, int fromDays, int toDays)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = new CertificateRequest("CN=leaf", key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(
            new X509EnhancedKeyUsageExtension([.. purposes.Select(purpose => new Oid(purpose))], false)
        );
        var names = new SubjectAlternativeNameBuilder();
        names.AddDnsName(name);
        names.AddIpAddress(IPAddress.Loopback);
        request.CertificateExtensions.Add(names.Build());
        var now = TimeProvider.System.GetUtcNow();
        using var issued = request.Create(
            _intermediate ?? _authority,
            now.AddDays(fromDays).AddMinutes(-1),
            now.AddDays(toDays),
            RandomNumberGenerator.GetBytes(8)
        );
        return issued.CopyWithPrivateKey(key);
    }
}
