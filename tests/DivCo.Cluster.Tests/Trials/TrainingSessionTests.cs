using DivCo.Api.V1;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Trials;
using DivCo.Collectives;
using DivCo.Engine.Training;
using Microsoft.Extensions.Logging.Abstractions;
using Device = DivCo.Cluster.Devices.Device;

namespace DivCo.Cluster.Tests.Trials;

public sealed class TrainingSessionTests
{
    private static readonly Device _device = new("a/cpu0", "a", "avx2", new Uri("http://127.0.0.1:1"), "1");
    private static readonly WorkerTicket _ticket = new("t/0", "hash", new TrialSpec(), new Resources(), LeaseToken: 1);

    [Fact]
    public async Task A_thread_that_hangs_is_reported_and_no_longer_delays_the_shutdown()
    {
        var released = new TaskCompletionSource();
        var trial = new IdleTrial(_ticket) { Write = () => released.Task.GetAwaiter().GetResult() };
        using var session = new TrainingSession(_device, _ => trial, NullLogger<TrainingSession>.Instance);
        session.Report(_ticket, null);
        var drained = session.Drain(TimeSpan.Zero);
        await trial.Saving.Task;
        for (var second = 0; second < 10; second++)
        {
            session.Watch(patience: TimeSpan.FromSeconds(1), elapsed: TimeSpan.FromSeconds(1));
        }

        await Task.WhenAll(drained, trial.Hung.Task)
            .WaitAsync(TimeSpan.FromMinutes(1), TestContext.Current.CancellationToken);
        Assert.True(session.Report(_ticket, null) is { Leaving: true, Phase: QuorumMemberPhase.Idle });
        released.SetResult();
    }

    [Fact]
    public void A_report_has_the_updates_and_the_blocker_of_this_moment()
    {
        var trial = new IdleTrial(_ticket);
        using var session = new TrainingSession(_device, _ => trial, NullLogger<TrainingSession>.Instance);
        Assert.Equal(0, session.Report(_ticket, null)!.Updates);
        trial.Block(updates: 7, "cannot write");
        var report = session.Report(_ticket, null)!;
        Assert.Equal((7L, new Blocker("cannot write")), (report.Updates, report.Blocker));
        Assert.False(report.IsNews(report with { Updates = 5 }));
        Assert.True(report.IsNews(report with { Blocker = null }));
        Assert.True(report.IsNews(null));
    }

    [Fact]
    public async Task A_worker_that_shuts_down_without_an_answer_saves_and_its_trial_can_wait_for_that()
    {
        using var written = new ManualResetEventSlim();
        var trial = new IdleTrial(_ticket) { Write = written.Wait };
        using var session = new TrainingSession(_device, _ => trial, NullLogger<TrainingSession>.Instance);
        session.Report(_ticket, null);
        var drained = session.Drain(TimeSpan.Zero);
        await trial.Saving.Task.WaitAsync(TestContext.Current.CancellationToken);
        var report = session.Report(_ticket, new Halt(_device, 2))!;
        Assert.Equal((QuorumMemberPhase.Halting, true, false), (report.Phase, report.Leaving, drained.IsCompleted));
        written.Set();
        await drained;
        Assert.Equal(QuorumMemberPhase.Halted, session.Report(_ticket, new Halt(_device, 3))!.Phase);
    }

    [Fact]
    public async Task A_worker_that_has_left_stays_halted_until_it_is_asked_to_train()
    {
        var trial = new IdleTrial(_ticket);
        using var session = new TrainingSession(_device, _ => trial, NullLogger<TrainingSession>.Instance);
        await session.Drain(TimeSpan.Zero);
        session.Report(_ticket, new Halt(_device, 2));
        Assert.Equal(QuorumMemberPhase.Halted, session.Report(_ticket, null)!.Phase);
        Assert.Equal(QuorumMemberPhase.Halted, session.Report(_ticket, new Halt(_device, 2))!.Phase);

        session.Report(_ticket, new Prepare(_device, 2, [_device], 0, QuorumSource.Beginning));
        Assert.True(session.Report(_ticket, null) is { Leaving: true, Phase: QuorumMemberPhase.Idle, Promised: 2 });
    }

    [Fact]
    public async Task A_worker_that_has_handed_over_its_state_saves_nothing()
    {
        var trial = new IdleTrial(_ticket);
        using var session = new TrainingSession(_device, _ => trial, NullLogger<TrainingSession>.Instance);
        session.Report(_ticket, null);
        var drained = session.Drain(Timeout.InfiniteTimeSpan);
        session.Dismiss(_ticket.TrialId);
        await drained;
        Assert.False(trial.Saving.Task.IsCompleted);
    }

    [Fact]
    public void A_worker_saves_before_another_trial_takes_its_device()
    {
        var trial = new IdleTrial(_ticket);
        using (
            var session = new TrainingSession(
                _device,
                ticket => ticket == _ticket ? trial : new IdleTrial(ticket),
                NullLogger<TrainingSession>.Instance
            )
        )
        {
            session.Report(_ticket, null);
            session.Report(_ticket with { TrialId = "t/1", LeaseToken = 2 }, null);
        }

        Assert.True(trial.Saving.Task.IsCompleted);
    }

    [Fact]
    public async Task A_device_that_needs_a_new_process_leaves_before_it_asks_for_one_and_saves_and_takes_no_other_trial()
    {
        QuorumReport? whenAsking = null;
        var trial = new IdleTrial(_ticket) { HasRunShort = true };
        using var session = new TrainingSession(_device, _ => trial, NullLogger<TrainingSession>.Instance);
        trial.Asks = () => whenAsking = session.Report(_ticket, null);
        session.Report(_ticket, new Halt(_device, 1));
        session.Report(_ticket, new Prepare(_device, 1, [_device], 0, QuorumSource.Beginning));

        await trial.Saving.Task.WaitAsync(TestContext.Current.CancellationToken);
        Assert.True(whenAsking!.Leaving);
        Assert.True(session.Report(_ticket with { TrialId = "t/1", LeaseToken = 2 }, null)!.Leaving);
    }

    private sealed class IdleTrial(WorkerTicket ticket)
        : WorkerTrial(ticket, hub: null!, grains: null!, TimeProvider.System, NullLogger.Instance)
    {
        private long _updates;

        public override long Updates => _updates;

        public TaskCompletionSource Saving { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public TaskCompletionSource Hung { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public Action Write { get; init; } = () => { };

        public bool HasRunShort { get; init; }

        public Action Asks { get; set; } = () => { };

        public override bool MustRetire => HasRunShort;

        public override void RequestRestart() => Asks();

        public override void EndHang(uint epoch, TimeSpan limit) => Hung.SetResult();

        public void Block(long updates, string blocker)
        {
            _updates = updates;
            Output.Close(this, blocker);
        }

        public override void Save()
        {
            Saving.SetResult();
            Write();
        }

        public override void Notify() { }

        protected override DeviceExit TakeState(QuorumSource source, uint epoch, CancellationToken abort) =>
            throw new NotSupportedException();

        protected override TrainingOutcome Train(
            Communicator communicator,
            ReportSender reports,
            Func<bool> stopRequested,
            CancellationToken abort
        ) => throw new NotSupportedException();

        protected override string ComputeSha256() => "";
    }
}
