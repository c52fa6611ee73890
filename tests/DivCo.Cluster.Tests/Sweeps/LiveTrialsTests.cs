using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>
/// Tests that a client sees every change of a sweep, even if the coordinator moves to a machine whose clock shows a different time.
/// </summary>
public sealed class LiveTrialsTests : IDisposable
{
    private static readonly DateTimeOffset _now = new(2026, 12, 1, 0, 0, 0, TimeSpan.Zero);

    private readonly TemporaryFolder _folder = new();

    [Fact]
    public async Task A_trial_that_stays_silent_is_not_shown_as_training()
    {
        var time = new FakeTimeProvider();
        var live = new LiveTrials(time, NullLogger.Instance);
        var trials = SweepPlan
            .Next(SweepPlan.Create(Specs.Random(maxTrials: 1, maxConcurrent: 1), _now))
            .Trials.ToList();
        var training = TrialReport.None with { Reason = "trains", Revision = 7 };

        Assert.Equal(training, await Poll(training));
        Assert.Equal(training, await Poll(null));
        var silent = await Poll(null);
        Assert.Mentions(silent.Waiting, "30 s", "network");

        var seen = (ulong)live.Revision;
        Assert.Equal(training, await Poll(training));
        Assert.True(live.HasChanged(0, seen));

        async Task<TrialReport> Poll(TrialReport? answer)
        {
            time.Advance(TimeSpan.FromSeconds(30));
            await live.Refresh(trials, _ => Task.FromResult(answer ?? throw new TimeoutException()));
            return live.Reports[0];
        }
    }

    [Theory]
    [InlineData(1)]
    [InlineData(0)]
    [InlineData(-1)]
    public async Task Revisions_grow_when_the_coordinator_moves_whatever_its_clock_says(int hours)
    {
        var (first, live) = await Open(_now);
        await first.Write(SweepPlan.Next(SweepPlan.Create(Specs.Random(maxTrials: 3, maxConcurrent: 3), _now)));
        for (var change = 0; change < 100; change++)
        {
            live.BumpRevision(turn: 0, [0]);
        }

        // A client that has seen this revision gets nothing new until something changes. After
        // the coordinator has moved, the client gets all trials once, and then only changed ones.
        var seen = (ulong)live.Revision;
        Assert.False(live.HasChanged(0, seen));
        var (second, moved) = await Open(_now.AddHours(hours));
        Assert.True(moved.Revision > (long)seen);
        Assert.All(second.State.Trials, trial => Assert.True(moved.HasChanged(trial.Index, seen)));
        seen = (ulong)moved.Revision;
        await second.Write(SweepControl.StopTrial(second.State, 1));
        Assert.Equal([false, true, false], second.State.Trials.Select(trial => moved.HasChanged(trial.Index, seen)));

        // The previous activation can no longer write, so it can't make a change that clients miss.
        await Assert.ThrowsAsync<Orleans.Storage.InconsistentStateException>(() =>
            first.Write(SweepControl.StopTrial(first.State, 2))
        );
    }

    [Fact]
    public async Task An_ended_sweep_has_the_same_revision_each_time_it_is_read()
    {
        var (record, live) = await Open(_now);
        await record.Write(SweepPlan.Next(SweepPlan.Create(Specs.Random(maxTrials: 1), _now)));
        await record.Write(record.State with { Phase = SweepPhase.Stopped });
        Assert.Equal(live.Revision, (await Open(_now.AddDays(-1))).Live.Revision);
    }

    /// <summary>
    /// If the records are lost, revisions restart at small numbers. A client that remembers a higher revision must still get all changes.
    /// </summary>
    [Fact]
    public void A_revision_from_the_future_hides_no_changes()
    {
        var live = new LiveTrials(TimeProvider.System, NullLogger.Instance);
        live.BumpRevision(turn: 3, [0, 1]);
        Assert.True(live.HasChanged(0, (ulong)live.Revision + 1));
    }

    [Fact]
    public async Task The_coordinator_gets_reports_while_a_client_watches()
    {
        var time = new FakeTimeProvider(_now);
        var live = new LiveTrials(time, NullLogger.Instance);
        var trials = SweepPlan.Next(SweepPlan.Create(Specs.Random(maxTrials: 1), _now)).Trials;
        var answer = Task.FromResult(TrialReport.None);
        await live.SendOrders(trials, _ => answer);

        time.Advance(TimeSpan.FromSeconds(1));
        await live.Refresh(trials, _ => answer);
        Assert.Single(await live.SendOrders(trials, _ => answer));
    }

    [Fact]
    public async Task Trial_0_asks_for_devices_before_the_others_start()
    {
        var live = new LiveTrials(new FakeTimeProvider(_now), NullLogger.Instance);
        var trials = SweepPlan.Next(SweepPlan.Create(Specs.Random(maxTrials: 3, maxConcurrent: 3), _now)).Trials;
        var answer = new TaskCompletionSource<TrialReport>();
        List<int> ordered = [];

        var starting = live.SendOrders(trials, Order);
        Assert.Equal([0], ordered);
        answer.SetResult(TrialReport.None);
        Assert.Equal([0, 1, 2], (await starting).Keys.Order());

        // Later, a slow trial 0 delays no other.
        answer = new();
        ordered.Clear();
        live.NotifyAll(trials);
        var repeating = live.SendOrders(trials, Order);
        Assert.Equal([0, 1, 2], ordered);
        answer.SetResult(TrialReport.None);
        await repeating;

        Task<TrialReport> Order(TrialRecord trial)
        {
            ordered.Add(trial.Index);
            return answer.Task;
        }
    }

    /// <summary>An open web page polls the trial's status all the time. The trial must still receive the changes that a user makes.</summary>
    [Fact]
    public async Task A_watched_trial_receives_at_once_what_a_person_changed()
    {
        var time = new FakeTimeProvider(_now);
        var live = new LiveTrials(time, NullLogger.Instance);
        var trials = SweepPlan.Next(SweepPlan.Create(Specs.Random(maxTrials: 1), _now)).Trials;
        var orders = 0;
        await live.SendOrders(trials, Order);
        await live.Refresh(trials, _ => Task.FromResult(Report()));
        await live.SendOrders(trials, Order);
        Assert.Equal(1, orders);
        live.NotifyAll(trials);
        await live.SendOrders(trials, Order);
        Assert.Equal(2, orders);

        Task<TrialReport> Order(TrialRecord trial)
        {
            orders++;
            return Task.FromResult(Report());
        }

        static TrialReport Report() => new(1, TrialPhase.Queued, "waits", 0, 0, [], [], [], Revision: 1);
    }

    /// <summary>
    /// The coordinator stores a checkpoint's record some time after the status shows the checkpoint. Without this rule, users couldn't download the
    /// checkpoint until then.
    /// </summary>
    [Fact]
    public async Task A_checkpoint_is_listed_as_soon_as_the_status_shows_it()
    {
        var (record, live) = await Open(_now);
        await record.Write(SweepPlan.Next(SweepPlan.Create(Specs.Random(), _now)));
        using var results = new Trials.TrainedFolder();
        var reader = new SweepReader("s", record, live, results.Options, grains: null!);
        Assert.Empty(reader.GetCheckpoints(0)!);
        var training = Specs.Report(TrialPhase.Running, run: 1, Specs.Checkpoint(10, 1)) with
        {
            Identity = record.State.Identity,
        };
        await live.Refresh([.. record.State.Live()], _ => Task.FromResult(training));
        Assert.Equal(10, Assert.Single(reader.GetCheckpoints(0)!).Step);
    }

    public void Dispose() => _folder.Dispose();

    private async Task<(SweepRecord Record, LiveTrials Live)> Open(DateTimeOffset now)
    {
        var live = new LiveTrials(new FakeTimeProvider(now), NullLogger.Instance);
        return (await Records.Open(Records.Journal(_folder.Path), Path.Combine(_folder.Path, "results"), live), live);
    }
}
