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

    /// <summary>Number of queued losses that end the sender's pause. The next rank 0 could only repeat a limited number.</summary>
    private const int MostInPause = 32;

    private static readonly TimeSpan _retryAfter = TimeSpan.FromMilliseconds(250);

    /// <summary>The pause between two calls with losses. A call costs as much as a tiny step, so fast trainings send several reports in one.</summary>
    private static readonly TimeSpan _lossPause = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan _lossDeadline = TimeSpan.FromSeconds(1);

    private readonly Channel<QueuedLoss> _losses = Channel.CreateUnbounded<QueuedLoss>();
    private readonly SemaphoreSlim _pauseEnds = new(initialCount: 0);
    private readonly CancellationTokenSource _completed = new();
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
    private volatile Task _newestLoss = Task.CompletedTask;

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

        var loss = new QueuedLoss(report);
        if (_losses.Writer.TryWrite(loss))
        {
            _newestLoss = loss.Sent.Task;
        }

        if (_losses.Reader.Count == MostInPause)
        {
            _pauseEnds.Release();
        }
    }

    /// <summary>Sends the queued losses now, and waits until the grain has them, but at most for a second. Any thread may call this.</summary>
    public void WaitForLosses()
    {
        if (_newestLoss is { IsCompleted: false } newest)
        {
            _pauseEnds.Release();
            newest.Wait(_lossDeadline);
        }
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
        WaitForLosses();
        _closed.Cancel();
    }

    private void Complete()
    {
        _losses.Writer.TryComplete();
        _checkpoints.Writer.TryComplete();
        _skips.Writer.TryComplete();
        _completed.Cancel();
    }

    private async Task SendLosses()
    {
        while (await _losses.Reader.WaitToReadAsync())
        {
            List<QueuedLoss> losses = [];
            while (losses.Count < MostPerCall && _losses.Reader.TryRead(out var loss))
            {
                losses.Add(loss);
            }

            _output.Open(_losses);
            await Send(losses.ConvertAll(loss => loss.Report));
            losses.ForEach(loss => loss.Sent.SetResult());
            if (_losses.Reader.Count < MostInPause)
            {
                Task pause = _pauseEnds.WaitAsync(_lossPause, _completed.Token);
                await pause.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
    }

    private Task Send(List<StepReport> reports)
    {
        List<(int Step, Dictionary<string, double> Metrics)> losses = [];
        Dictionary<int, Dictionary<string, double>> validations = [];
        foreach (var report in reports)
        {
            losses.Add((report.Step, report.Metrics.ToDictionary()));
            if (report.Validated is { } validated)
            {
                validations[report.Step] = validated.ToDictionary();
            }
        }

        return Send(() => _trial.Report(_epoch, [.. losses], validations));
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

    private sealed record QueuedLoss(StepReport Report)
    {
        public TaskCompletionSource Sent { get; } = new();
    }
}
