using System.Threading.Channels;
using DivCo.Api.V1;
using DivCo.Cluster.Storage;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Background sender of one rank's reports to the trial's grain. It retries each report until the grain has recorded
/// it. Losses and checkpoints have separate queues, because losses can be recorded while Redis is unreachable, but
/// checkpoints can't. Training pauses while the grain can't write, or while too many losses are queued.
/// </summary>
internal sealed class ReportSender : IDisposable
{
    /// <summary>Number of queued losses at which training pauses.</summary>
    private const int Backlog = 8192;

    /// <summary>
    /// Maximum number of losses in a call. With more, the trial's grain could write for so long that its lease on the devices expires.
    /// </summary>
    private const int MostPerCall = 256;
    private static readonly TimeSpan _retryAfter = TimeSpan.FromMilliseconds(250);

    private readonly Channel<StepReport> _losses = Channel.CreateUnbounded<StepReport>();
    private readonly Channel<CheckpointEntry> _checkpoints = Channel.CreateUnbounded<CheckpointEntry>();
    private readonly Channel<TrialSkip> _skips = Channel.CreateUnbounded<TrialSkip>();
    private readonly CancellationTokenSource _closed = new();
    private readonly ITrialReports _trial;
    private readonly string _trialId;
    private readonly uint _epoch;
    private readonly OutputGate _output;
    private readonly TimeProvider _time;
    private readonly ILogger _log;
    private readonly Task _pump;

    public ReportSender(
        ITrialReports trial,
        string trialId,
        uint epoch,
        OutputGate output,
        TimeProvider time,
        ILogger log
    )
    {
        _trial = trial;
        _trialId = trialId;
        _epoch = epoch;
        _output = output;
        _time = time;
        _log = log;
        _pump = Task.WhenAll(Task.Run(SendLosses), Task.Run(SendCheckpoints), Task.Run(SendSkips));
    }

    /// <summary>Sends recent losses again, because the worker that had rank 0 before may have crashed before it sent all of them.</summary>
    public void Resend(IEnumerable<StepReport> recent)
    {
        foreach (var report in recent)
        {
            EnqueueStep(report);
        }
    }

    public void EnqueueStep(StepReport report)
    {
        if (_losses.Reader.Count >= Backlog)
        {
            // Pause the training before the report enters the queue. The sender resumes the training
            // when it takes a report out. If it did that before the pause, the pause would never end.
            _output.Close(_losses, "cannot record its losses, because the server that leads it doesn't answer");
        }

        _losses.Writer.TryWrite(report);
    }

    public void EnqueueSkips(IEnumerable<TrialSkip> skips)
    {
        foreach (var skip in skips)
        {
            _skips.Writer.TryWrite(skip);
        }
    }

    public void EnqueueCheckpoint(WrittenCheckpoint written) =>
        _checkpoints.Writer.TryWrite(CheckpointEntry.From(written));

    /// <summary>Waits until the grain has accepted or rejected all reports.</summary>
    public void Flush(CancellationToken abort)
    {
        Complete();
        _output.WaitForWriter(
            timeout => _pump.Wait(timeout, abort),
            "cannot record its last reports, because the server that leads it doesn't answer"
        );
    }

    public void Dispose()
    {
        Complete();
        _closed.Cancel();
    }

    private void Complete()
    {
        _losses.Writer.TryComplete();
        _checkpoints.Writer.TryComplete();
        _skips.Writer.TryComplete();
    }

    private async Task SendLosses()
    {
        while (await _losses.Reader.WaitToReadAsync())
        {
            List<(int Step, Dictionary<string, double> Metrics)> reports = [];
            Dictionary<int, Dictionary<string, double>> validations = [];
            while (reports.Count < MostPerCall && _losses.Reader.TryRead(out var report))
            {
                reports.Add((report.Step, report.Metrics.ToDictionary()));
                if (report.Validated is { } validated)
                {
                    validations[report.Step] = validated.ToDictionary();
                }
            }

            _output.Open(_losses);
            await Send(() => _trial.Report(_epoch, [.. reports], validations));
        }
    }

    private async Task SendSkips()
    {
        while (await _skips.Reader.WaitToReadAsync())
        {
            List<TrialSkip> skips = [];
            while (_skips.Reader.TryRead(out var skip))
            {
                skips.Add(skip);
            }

            await Send(() => _trial.ReportSkips(_epoch, [.. skips]));
        }
    }

    private async Task SendCheckpoints()
    {
        await foreach (var checkpoint in _checkpoints.Reader.ReadAllAsync())
        {
            await Send(() => _trial.Propose(_epoch, checkpoint));
        }
    }

    /// <summary>Calls the trial's grain until it has recorded the reports. Training pauses while the grain can't write.</summary>
    /// <param name="report">
    /// Sends the reports to the grain. Returns the reason why the grain can't write, or null if it has recorded or ignored the reports.
    /// </param>
    private async Task Send(Func<Task<Blocker?>> report)
    {
        for (var attempts = 1; !_closed.IsCancellationRequested; attempts++)
        {
            var delay = _retryAfter;
            try
            {
                var blocker = await report();
                if (blocker is null)
                {
                    break;
                }

                _output.Close(report, blocker.Text);
                delay = OutputGate.RetryDelay(attempts);
            }
            catch (Exception e)
            {
                // Log the first attempt, and then about one in a minute.
                _log.Log(
                    attempts % 240 == 1 ? LogLevel.Warning : LogLevel.Debug,
                    "{Trial}: cannot send the reports of quorum {Epoch} to the trial, retrying: {Message}",
                    _trialId,
                    _epoch,
                    e.Message
                );
            }

            await Task.Delay(delay, _time, _closed.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        _output.Open(report);
    }
}
