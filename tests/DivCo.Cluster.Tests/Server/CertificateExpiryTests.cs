using System.Threading.Channels;
using DivCo.Cluster.Options;
using DivCo.Cluster.Server;
using DivCo.Cluster.Storage;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Cluster.Tests.Server;

public sealed class CertificateExpiryTests
{
    private static readonly DateTimeOffset _now = new(2027, 1, 1, 12, 0, 0, TimeSpan.Zero);

    [Theory]
    [InlineData(365, 31, "None")]
    [InlineData(365, 30, "Warning", "silo.crt", "30 days", "2027-01-31")]
    [InlineData(365, 7, "Error", "silo.crt", "7 days", "2027-01-08")]
    [InlineData(365, 1, "Error", "silo.crt", "24 hours", "2027-01-02")]
    [InlineData(365, -1, "Error", "silo.crt", "expired", "2026-12-31")]
    [InlineData(90, 29, "None")]
    [InlineData(4, 2, "None")]
    [InlineData(4, 1, "Error", "silo.crt", "24 hours", "2027-01-02")]
    public void A_certificate_is_reported_in_time_and_one_that_is_replaced_regularly_only_if_that_fails(
        int life,
        int left,
        string urgency,
        params string[] values
    )
    {
        var until = _now.AddDays(left);
        var certificate = new CertificateExpiry("silo", "silo.crt", until.AddDays(-life), until);
        var check = certificate.Check(_now);
        Assert.Equal(urgency, check.Urgency.ToString());
        if (values.Length == 0)
        {
            Assert.Empty(check.Reason);
        }
        else
        {
            Assert.Mentions(check.Reason, values);
        }
    }

    [Fact]
    public async Task A_server_logs_once_a_day_which_of_its_certificates_expire()
    {
        using var ours = new TestCertificates();
        using var folder = new TemporaryFolder();
        var time = new FakeTimeProvider(TimeProvider.System.GetUtcNow());
        using var own = ServerCertificates.Load(TlsFiles.InFolder(ours.Write(folder)), time);
        var certificates = new CertificatesInUse(
            own,
            new RedisSettings("redis:6379", null, null, Path.Combine(folder.Path, "ca.crt")),
            time
        );
        Assert.Equal(
            [("authority", 30), ("silo", 1), ("api", 1), ("redis_authority", 30)],
            certificates
                .List()
                .Select(certificate =>
                    (certificate.Name, (int)Math.Round((certificate.Until - time.GetUtcNow()).TotalDays))
                )
        );

        // A certificate counts as expiring in the last quarter of its validity. These are valid for a day, so they count after 18 hours.
        Assert.Empty(certificates.FindExpiring());
        time.Advance(TimeSpan.FromHours(20));
        Assert.Equal(2, certificates.FindExpiring().Count);

        var log = new Entries();
        using var watch = new CertificateWatch(certificates, time, log);
        await watch.StartAsync(TestContext.Current.CancellationToken);
        for (var day = 0; day < 3; day++)
        {
            foreach (var file in (string[])["silo.crt", "api.crt"])
            {
                var (level, text) = await log.Written.Reader.ReadAsync(TestContext.Current.CancellationToken);
                Assert.Equal(LogLevel.Error, level);
                Assert.StartsWith($"the certificate {file} expire", text, StringComparison.Ordinal);
            }

            time.Advance(TimeSpan.FromHours(23));
            Assert.False(log.Written.Reader.TryRead(out _));
            time.Advance(TimeSpan.FromHours(1));
        }

        await watch.StopAsync(TestContext.Current.CancellationToken);
    }

    private sealed class Entries : ILogger<CertificateWatch>
    {
        public Channel<(LogLevel Level, string Text)> Written { get; } =
            Channel.CreateUnbounded<(LogLevel Level, string Text)>();

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => true;

        public void Log<TState>(
            LogLevel logLevel,
            EventId eventId,
            TState state,
            Exception? exception,
            Func<TState, Exception?, string> formatter
        ) => Written.Writer.TryWrite((logLevel, formatter(state, exception)));
    }
}
