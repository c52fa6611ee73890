using DivCo.Cluster.Options;
using DivCo.Formats;

namespace DivCo.Cluster.Trials;

/// <summary>A service that asks the file system of the results once a second, and notices if it doesn't answer.</summary>
internal sealed class ResultsWatch(
    LocalDevices devices,
    ServerOptions options,
    TimeProvider time,
    ILogger<ResultsWatch> log
) : BackgroundService
{
    /// <summary>Seconds without an answer after which the server cordons itself.</summary>
    private const int Patience = 10;

    /// <summary>Counts ticks and not the time, so that a suspended process doesn't blame the folder.</summary>
    private volatile int _unanswered;

    public bool IsLate => _unanswered > 0;

    public bool Hangs => _unanswered >= Patience;

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        using var timer = new PeriodicTimer(TimeSpan.FromSeconds(1), time);
        var probe = Task.CompletedTask;
        while (await timer.WaitForNextTickAsync(stoppingToken))
        {
            var hung = Hangs;
            _unanswered = probe.IsCompleted ? 0 : _unanswered + 1;
            if (Hangs && !hung)
            {
                log.LogWarning(
                    "This server is cordoned until {Folder} answers; it hasn't for {Seconds} s",
                    options.Results,
                    Patience
                );
            }
            else if (hung && !Hangs)
            {
                log.LogInformation("{Folder} answers again, so this server lifts its own cordon", options.Results);
            }

            if (probe.IsCompleted)
            {
                // A file system may only block writes. But an idle server shouldn't keep changing the folder.
                probe = devices.Sessions.Any(session => session.IsStalled)
                    ? FolderProbe.WaitForAnswerAsync(options.Results)
                    : FolderProbe.WaitForStatusAsync(options.Results);
            }
        }
    }
}
