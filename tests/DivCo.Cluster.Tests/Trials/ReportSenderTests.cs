using DivCo.Api.V1;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using Microsoft.Extensions.Logging.Abstractions;
using StackExchange.Redis;

namespace DivCo.Cluster.Tests.Trials;

public sealed class ReportSenderTests
{
    private readonly List<int> _losses = [];
    private readonly List<int> _checkpoints = [];
    private readonly OutputGate _output = new();

    /// <summary>The fake trial answers reports of loss values only after this has completed.</summary>
    private readonly TaskCompletionSource _answers = NewEvent();

    private readonly TaskCompletionSource _isAsked = NewEvent(),
        _hasRecorded = NewEvent(),
        _hasRefused = NewEvent();

    private bool _isRedisAway;

    [Fact]
    public async Task No_losses_are_dropped_while_the_trial_does_not_answer_but_training_pauses()
    {
        const int Steps = 20_000;
        using var reports = Sender();
        reports.Resend([Report(1), Report(2)]);
        await _isAsked.Task.WaitAsync(TestContext.Current.CancellationToken);
        for (var step = 3; step <= Steps; step++)
        {
            reports.EnqueueStep(Report(step));
        }

        Assert.Contains("doesn't answer", _output.Blocker);
        _answers.SetResult();
        _output.WaitUntilOpen(TestContext.Current.CancellationToken);
        await Flush(reports);
        Assert.Equal(Enumerable.Range(1, Steps), _losses);
    }

    [Fact]
    public async Task Losses_are_recorded_while_a_checkpoint_waits_for_Redis()
    {
        _isRedisAway = true;
        _answers.SetResult();
        using var folder = new TrainedFolder();
        using var reports = Sender();
        reports.EnqueueCheckpoint(folder.Write(TrialId.Parse("t/0"), new TrialSpec(), step: 20));
        await _hasRefused.Task.WaitAsync(TestContext.Current.CancellationToken);
        reports.EnqueueStep(Report(22));
        await _hasRecorded.Task.WaitAsync(TestContext.Current.CancellationToken);
        Assert.Empty(_checkpoints);
        Assert.Null(_output.Blocker);

        Volatile.Write(ref _isRedisAway, false);
        await Flush(reports);
        Assert.Equal([20], _checkpoints);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Losses_that_wait_for_the_next_call_arrive_before_a_checkpoint_and_after_a_failure(bool hasFailed)
    {
        _answers.SetResult();
        using var reports = Sender();
        reports.EnqueueStep(Report(1));
        await _hasRecorded.Task.WaitAsync(TestContext.Current.CancellationToken);
        reports.Resend([Report(2), Report(3)]);

        Action wait = hasFailed ? reports.Dispose : reports.WaitForLosses;
        wait();
        Assert.Equal([1, 2, 3], _losses);
    }

    /// <summary>Creates an event whose waiters continue on their own threads, so that a test never blocks the sender.</summary>
    private static TaskCompletionSource NewEvent() => new(TaskCreationOptions.RunContinuationsAsynchronously);

    private static Task Flush(ReportSender reports)
    {
        var token = TestContext.Current.CancellationToken;
        return Task.Run(() => reports.Flush(token), token);
    }

    private static StepReport Report(int step) => new(step, new Dictionary<string, double> { ["loss_g"] = step });

    private ReportSender Sender() =>
        new(
            StubGrain.Create<ITrialReports>(
                (method, arguments) =>
                    method.Name == nameof(ITrialReports.Propose)
                        ? Propose((CheckpointEntry)arguments[1]!)
                        : Record(((int Step, Dictionary<string, double>)[])arguments[1]!)
            ),
            "t/0",
            epoch: 1,
            _output,
            TimeProvider.System,
            NullLogger.Instance
        );

    private async Task<Blocker?> Record((int Step, Dictionary<string, double>)[] losses)
    {
        _isAsked.TrySetResult();
        await _answers.Task;
        _losses.AddRange(losses.Select(report => report.Step));
        _hasRecorded.TrySetResult();
        return null;
    }

    private Task<Blocker?> Propose(CheckpointEntry checkpoint)
    {
        if (Volatile.Read(ref _isRedisAway))
        {
            _hasRefused.TrySetResult();
            throw new RedisConnectionException(ConnectionFailureType.UnableToConnect, CommandFlags.None, "away");
        }

        _checkpoints.Add(checkpoint.Step);
        return Task.FromResult<Blocker?>(null);
    }
}
