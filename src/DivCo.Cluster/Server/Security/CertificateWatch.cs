namespace DivCo.Cluster.Server;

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
