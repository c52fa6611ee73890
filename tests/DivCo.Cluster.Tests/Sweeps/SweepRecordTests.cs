using DivCo.Cluster.Storage;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Tests.Server;
using DivCo.Cluster.Trials;
using Orleans.Configuration;
using Orleans.Storage;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>A sweep's record on real storage. Every reader sees everything that was written, no matter when the writer was killed.</summary>
[Trait("speed", "slow")]
public sealed class SweepRecordTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();
    private readonly FolderStore _store;

    public SweepRecordTests() => _store = new FolderStore(_folder.Path);

    [Fact]
    public async Task A_reopened_record_contains_every_decision() => await Lives(new FolderJournal(_store));

    [Fact]
    public async Task A_reopened_record_in_Redis_contains_every_decision()
    {
        using var redis = await RedisProcess.Start();
        await using var connection = new RedisConnection(new RedisSettings(redis.Endpoints, null, null, null));
        var journal = new RedisJournal(
            connection,
            Microsoft.Extensions.Options.Options.Create(new ClusterOptions { ServiceId = "divco", ClusterId = "divco" })
        );
        await Lives(journal);
    }

    [Fact]
    public async Task If_two_activations_lead_a_sweep_only_one_can_write()
    {
        var first = await Open(new FolderJournal(_store));
        var second = await Open(new FolderJournal(_store));
        await first.Write(SweepPlan.Create(Specs.Random(), DateTimeOffset.UnixEpoch));
        await Assert.ThrowsAsync<InconsistentStateException>(() =>
            second.Write(SweepPlan.Create(Specs.Random(), DateTimeOffset.UnixEpoch.AddDays(1)))
        );
        Assert.Equal(DateTimeOffset.UnixEpoch, (await Open(new FolderJournal(_store))).State.SubmittedAt);
    }

    /// <summary>
    /// Release 0.1.0 wrote the records of all trials whenever one of them changed. Once the records exceeded 16 MiB in total, the sweep hung forever.
    /// </summary>
    [Fact]
    public async Task A_write_contains_only_what_changed_however_large_the_sweep_is()
    {
        var journal = new FolderJournal(_store);
        var spec = Specs.Random(maxTrials: 600, maxConcurrent: 600);
        var record = await Open(journal);
        var begun = SweepPlan.Next(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch));
        await record.Write(
            begun with
            {
                Trials =
                [
                    .. begun.Trials.Select(trial =>
                        trial with
                        {
                            Checkpoints = [.. Enumerable.Range(1, 140).Select(step => Specs.Checkpoint(step, step))],
                        }
                    ),
                ],
            }
        );
        await record.Write(SweepControl.StopTrial(record.State, 599));
        List<int> sizes = [];
        await foreach (var batch in journal.Read("decisions/s", 0))
        {
            sizes.Add(batch.Content.Length);
        }

        Assert.True(sizes[0] > 16 << 20 && sizes[^1] < 64 << 10, string.Join(' ', sizes));
        Assert.True((await Open(journal)).State.Trials[599].Stop);
    }

    /// <summary>
    /// A client may ask this server for a sweep that another server is training
    /// with records of its own. The decision file then belongs to the other server.
    /// </summary>
    [Fact]
    public async Task Reading_a_sweep_leaves_its_decision_file_unchanged()
    {
        var file = Path.Combine(_folder.Path, "results", "s", "decisions.jsonl");
        Directory.CreateDirectory(Path.GetDirectoryName(file)!);
        await File.WriteAllTextAsync(file, "theirs\n", TestContext.Current.CancellationToken);
        Assert.Null((await Open(new FolderJournal(_store))).State.Spec);
        Assert.Equal("theirs\n", await File.ReadAllTextAsync(file, TestContext.Current.CancellationToken));
    }

    [Fact]
    public async Task The_journal_of_a_long_sweep_and_its_copy_stay_short()
    {
        var journal = new FolderJournal(_store);
        var record = await Open(journal);
        await record.Write(SweepPlan.Next(SweepPlan.Create(Specs.Random(), DateTimeOffset.UnixEpoch)));
        for (var turn = 1; turn <= 510; turn++)
        {
            await record.Write(record.State with { Reason = $"{turn}" });
        }

        Assert.InRange(await journal.Read("decisions/s", 0).CountAsync(TestContext.Current.CancellationToken), 1, 20);
        Assert.InRange(File.ReadLines(Path.Combine(_folder.Path, "results", "s", "decisions.jsonl")).Count(), 1, 20);
        var reopened = (await Open(journal)).State;
        Assert.Equal(("510", record.State.Spec, 2), (reopened.Reason, reopened.Spec, reopened.Trials.Count));
    }

    public void Dispose() => _folder.Dispose();

    /// <summary>
    /// Runs a sweep of 2200 trials and reopens its record every 60 turns. Nothing may be lost,
    /// even without the copy in its folder. The sweep is large enough for a snapshot of several batches.
    /// </summary>
    private async Task Lives(IJournal journal)
    {
        var copy = Path.Combine(_folder.Path, "results", "s", "decisions.jsonl");
        var record = await Open(journal);
        await record.Write(
            SweepPlan.Next(
                SweepPlan.Create(
                    Specs.Random(maxTrials: 2200, maxConcurrent: 10, maxFailed: 2200),
                    DateTimeOffset.UnixEpoch
                )
            )
        );
        for (var turn = 0; !record.State.Phase.HasEnded(); turn++)
        {
            var ended = record
                .State.Live()
                .ToDictionary(
                    trial => trial.Index,
                    trial =>
                        Specs.Report(
                            turn % 7 == 0 ? TrialPhase.Failed : TrialPhase.Succeeded,
                            trial.Run,
                            Specs.Checkpoint(100, turn)
                        ) with
                        {
                            Identity = record.State.Identity,
                        }
                );
            await record.Write(SweepPlan.Next(SweepPlan.ApplyReports(record.State, ended)));
            if (turn % 60 == 59)
            {
                var before = record.State;
                File.Delete(copy);
                record = await Open(journal);
                Assert.Equal(
                    (before.Reason, before.Phase, before.Spec),
                    (record.State.Reason, record.State.Phase, record.State.Spec)
                );
                Assert.Empty(
                    SweepPlan.FindChangedTrials(
                        before,
                        record.State with
                        {
                            Trials =
                            [
                                .. record.State.Trials.Select(
                                    (trial, i) => trial with { Collapse = before.Trials[i].Collapse }
                                ),
                            ],
                        }
                    )
                );
                Assert.Equal(
                    before.Trials.Select(trial => trial.Parameters),
                    record.State.Trials.Select(trial => trial.Parameters)
                );
                Assert.Equal(
                    before.Trials.Select(trial => trial.Checkpoints.Count),
                    record.State.Trials.Select(trial => trial.Checkpoints.Count)
                );
            }
        }

        File.Delete(copy);
        record = await Open(journal);
        Assert.Equal((2200, SweepPhase.Succeeded), (record.State.Trials.Count, record.State.Phase));

        // Only the last snapshot is left, with 250 trials in a batch.
        var left = 0;
        await foreach (var batch in journal.Read("decisions/s", 0))
        {
            left++;
        }

        Assert.Equal(9, left);
    }

    private Task<SweepRecord> Open(IJournal journal) =>
        Records.Open(journal, Path.Combine(_folder.Path, "results", "s"));
}
