using System.Globalization;
using System.Security.Cryptography.X509Certificates;
using DivCo.Formats;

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
