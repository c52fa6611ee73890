using DivCo.Cluster.Results;
using DivCo.Formats;

namespace DivCo.Cluster.Server;

/// <summary>Removes unused uploads when the server starts, and then every hour.</summary>
internal sealed class UploadCleanup(UploadFolder uploads, TimeProvider time, ILogger<UploadCleanup> log)
    : BackgroundService
{
    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        using var timer = new PeriodicTimer(TimeSpan.FromHours(1), time);
        do
        {
            try
            {
                await uploads.Collect(UploadFolder.UsualAge, stoppingToken);
            }
            catch (Exception e)
                when (e is IOException or UnauthorizedAccessException or InvalidDataException or StoredFileException)
            {
                log.LogWarning("Unused uploads stay for now: {Message}", e.Message);
            }
        } while (await timer.WaitForNextTickAsync(stoppingToken));
    }
}
