using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Server;

/// <summary>All certificates that this server uses. Empty if the server uses no TLS.</summary>
/// <param name="own">The certificates that this server shows to other servers and to clients. Null without TLS.</param>
/// <param name="redis">Null if the records are in a folder.</param>
internal sealed class CertificatesInUse(ServerCertificates? own, RedisSettings? redis, TimeProvider time)
{
    // Connections to Redis use the authority that was read at startup, so later changes of the file don't matter.
    private readonly IReadOnlyList<CertificateExpiry> _redis = redis?.AuthorityFile is { } file ? ReadRedis(file) : [];

    private IReadOnlyList<CertificateExpiry> ShownByRedis =>
        redis?.Certificate is { } shown ? [CertificateExpiry.Create("redis", "of Redis", shown)] : [];

    public IReadOnlyList<CertificateExpiry> List() => [.. own?.Expiries ?? [], .. ShownByRedis, .. _redis];

    /// <summary>Returns the certificates that expire soon, each as a message for the user.</summary>
    public IReadOnlyList<(LogLevel Urgency, string Reason)> FindExpiring() =>
        [
            .. List()
                .Select(certificate => certificate.Check(time.GetUtcNow()))
                .Where(check => check.Urgency != LogLevel.None),
        ];

    /// <summary>Returns only the authority that expires last, because the file may also contain the old authority that it replaced.</summary>
    /// <exception cref="CryptographicException">The file contains no certificate.</exception>
    private static IReadOnlyList<CertificateExpiry> ReadRedis(string path)
    {
        var authorities = new X509Certificate2Collection();
        authorities.ImportFromPemFile(path);
        return
        [
            .. authorities
                .Select(authority => CertificateExpiry.Create("redis_authority", path, authority))
                .OrderByDescending(authority => authority.Until)
                .Take(1),
        ];
    }
}
