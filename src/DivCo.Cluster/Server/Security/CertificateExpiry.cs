using System.Globalization;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using DivCo.Cluster.Storage;
using DivCo.Protocol;

namespace DivCo.Cluster.Server;

/// <summary>The period in which one of a server's certificates is valid.</summary>
/// <param name="Name">Name of the certificate in metrics: authority, silo, api, redis or redis_authority.</param>
/// <param name="File">Name of the certificate in messages: its file without the folder, or "of Redis".</param>
internal sealed record CertificateExpiry(string Name, string File, DateTimeOffset From, DateTimeOffset Until)
{
    private const int WarningDays = 30,
        UrgentDays = 7;

    public static CertificateExpiry Create(string name, string path, X509Certificate2 certificate) =>
        new(
            name,
            Path.GetFileName(path),
            certificate.NotBefore.ToUniversalTime(),
            certificate.NotAfter.ToUniversalTime()
        );

    /// <summary>Returns a warning or an error that says what to do if the certificate expires soon, and otherwise the level None.</summary>
    /// <remarks>
    /// Some authorities issue certificates for a few days and replace them automatically.
    /// Such a certificate counts as expiring soon only in the last quarter of its validity.
    /// </remarks>
    public (LogLevel Urgency, string Reason) Check(DateTimeOffset now)
    {
        var left = Until - now;
        if (left > TimeSpan.FromDays(WarningDays) || left > (Until - From) / 4)
        {
            return (LogLevel.None, "");
        }

        var urgency = left > TimeSpan.FromDays(UrgentDays) ? LogLevel.Warning : LogLevel.Error;
        var date = Until.ToString("yyyy-MM-dd", CultureInfo.InvariantCulture);
        return left <= TimeSpan.Zero
            ? (urgency, $"the certificate {File} expired on {date}; replace it now")
            : (urgency, $"the certificate {File} expires in {Describe(left)}, on {date}; replace it before then");
    }

    private static string Describe(TimeSpan left) =>
        left < TimeSpan.FromDays(2)
            ? CountText.Format((long)Math.Ceiling(left.TotalHours), "hour")
            : CountText.Format((long)Math.Floor(left.TotalDays), "day");
}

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

/// <summary>A background service that logs once a day which certificates expire soon.</summary>
internal sealed class CertificateWatch(CertificatesInUse certificates, TimeProvider time, ILogger<CertificateWatch> log)
    : BackgroundService
{
    private static readonly TimeSpan _period = TimeSpan.FromDays(1);

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        using var timer = new PeriodicTimer(_period, time);
        do
        {
            foreach (var (urgency, reason) in certificates.FindExpiring())
            {
                log.Log(urgency, "{Reason}", reason);
            }
        } while (await timer.WaitForNextTickAsync(stoppingToken));
    }
}
