using DivCo.Cluster.Sweeps;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>A sweep's record on a real disk, while a user removes, moves and copies its folder. The states differ only in their reasons.</summary>
public sealed class FolderIdentityTests : IDisposable
{
    private readonly TemporaryFolder _root = new();

    private SweepFolder Folder => GetFolder("home");

    [Fact]
    public async Task A_removed_folder_is_not_made_again_and_its_record_is_kept_when_a_new_sweep_gets_the_id()
    {
        var first = await Train("home", "first");
        Directory.Delete(Folder.Root, recursive: true);
        await Assert.ThrowsAsync<IOException>(() => Decide(first, "too late"));
        var second = await Open("home");
        Assert.Null(second.State.Spec);
        Assert.False(Directory.Exists(Folder.Root));

        await second.Write(Begin("second"));
        Assert.NotEqual(first.State.Identity, second.State.Identity);
        var kept = Assert.Single(Directory.GetFiles(Folder.Results.Orphaned));
        Assert.Mentions(second.Notice!, Folder.Root, kept);
        Assert.Contains("\"first\"", File.ReadLines(kept).Last(), StringComparison.Ordinal);
        Assert.Equal("second", (await Open("home")).State.Reason);
    }

    /// <summary>The number of turns used to decide between the two.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    [InlineData(9)]
    public async Task The_folder_of_another_sweep_is_shown_and_never_written(int turns)
    {
        var home = await Train("home", "home", turns: 3);
        await End(await Train("cluster", "cluster", turns));
        Records.Copy(GetFolder("cluster").Root, Folder.Root);
        var files = ReadFiles();

        await Assert.ThrowsAsync<IOException>(() => Decide(home, "too late"));
        await home.Touch();
        var found = await Open("home");
        await found.CompleteCopy();
        Assert.Equal((false, "cluster"), (found.IsKnown, found.State.Reason));
        Assert.Equal(files, ReadFiles());
    }

    [Fact]
    public async Task A_record_counts_again_when_its_folder_comes_back()
    {
        var before = (await Train("home", "first")).State;
        Directory.Move(Folder.Root, Folder.Root + "-away");
        Assert.False((await Open("home")).IsKnown);
        Directory.Move(Folder.Root + "-away", Folder.Root);
        var after = (await Open("home")).State;
        Assert.Equal((before.Identity, SweepPhase.Running), (after.Identity, after.Phase));
    }

    [Fact]
    public async Task An_earlier_copy_takes_the_sweep_back_and_ends_the_claims_of_its_trials()
    {
        var record = await Train("home", "early");
        Records.Copy(Folder.Root, Folder.Root + "-backup");
        await Decide(record, "late");
        await End(record);
        Records.Copy(Folder.Root + "-backup", Folder.Root);

        var restored = await Open("home");
        Assert.Equal((true, SweepPhase.Stopped), (restored.IsKnown, restored.State.Phase));
        Assert.True(record.Claim!.Check().IsLost);
    }

    /// <summary>A whole project is copied with its records, so both folders keep one identity.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    [InlineData(9)]
    public async Task Of_two_copies_that_went_on_separately_the_one_in_the_folder_counts(int turns)
    {
        await Train("home", "common");
        Records.Copy(Path.Combine(_root.Path, "home"), Path.Combine(_root.Path, "cluster"));
        var home = await Open("home");
        await Decide(home, "home", turns: 3);
        var cluster = await Open("cluster");
        await Decide(cluster, "cluster", turns - 1);
        await End(cluster, "cluster");
        Records.Copy(GetFolder("cluster").Root, Folder.Root);

        Assert.Equal("cluster", (await Open("home")).State.Reason);
        Assert.True(home.Claim!.Check().IsLost);
        Assert.Single(Directory.GetFiles(Folder.Results.Orphaned));
    }

    [Fact]
    public async Task A_crash_between_the_journal_and_the_folder_loses_no_decision()
    {
        var record = await Train("home", "first");
        Records.Copy(Folder.Root, Folder.Root + "-before");
        await Decide(record, "second");
        Records.Copy(Folder.Root + "-before", Folder.Root);
        var reopened = (await Open("home")).State;
        Assert.Equal(("second", record.State.Identity), (reopened.Reason, reopened.Identity));
    }

    [Fact]
    public async Task A_sweep_waits_for_a_volume_that_is_not_mounted_and_can_be_stopped_meanwhile()
    {
        var record = await Train("home", "first");
        var results = Folder.Results.Root;
        Directory.Move(results, results + "-unmounted");
        Directory.CreateDirectory(results);
        Assert.False(await record.IsStale());
        Assert.Mentions(record.Unavailable!, Folder.Root, "mount");

        record = await Open("home");
        await Decide(record, "stopping");
        record = await Open("home");
        Assert.True(record is { IsKnown: true, Unavailable: not null });
        Assert.Empty(Directory.GetFileSystemEntries(results));

        Directory.Delete(results);
        Directory.Move(results + "-unmounted", results);
        Assert.True(await record.IsStale());
        var back = (await Open("home")).State;
        Assert.Equal(("stopping", record.State.Identity), (back.Reason, back.Identity));
    }

    [Fact]
    public async Task A_user_can_declare_a_missing_folder_gone_by_creating_it_empty()
    {
        await Train("home", "first");
        Directory.Delete(Folder.Results.Root, recursive: true);
        Assert.NotNull((await Open("home")).Unavailable);
        Directory.CreateDirectory(Folder.Root);
        Assert.Null((await Open("home")).State.Spec);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_worker_writes_no_checkpoint_into_a_folder_that_is_not_its_own(bool isReplaced)
    {
        var claim = (await Train("home", "home")).Claim;
        var checkpoints = new CheckpointFolder(Folder.GetTrial(0).Checkpoints, claim: claim);
        Directory.Delete(Folder.Root, recursive: true);
        if (isReplaced)
        {
            await Train("cluster", "cluster");
            Directory.Move(GetFolder("cluster").Root, Folder.Root);
        }

        var refusal = Assert.Throws<CheckpointException>(() =>
            checkpoints.Write(
                new TrainingSnapshot(1, [new TensorRecord("weight", [1], new float[] { 1 })], []),
                new CheckpointFacts("s/0", "hash", 1, "cpu", new Dictionary<string, double>())
            )
        );
        Assert.Equal(CheckpointFault.Storage, refusal.Fault);
        Assert.Equal(isReplaced, Directory.Exists(Folder.Root));
        Assert.Empty(Folder.ListTrials());
    }

    public void Dispose() => _root.Dispose();

    private static CoordinatorState Begin(string reason) =>
        SweepPlan.Next(SweepPlan.Create(Specs.Random(), DateTimeOffset.UnixEpoch)) with
        {
            Reason = reason,
        };

    private static async Task Decide(SweepRecord record, string reason, int turns = 1)
    {
        for (var turn = 0; turn < turns; turn++)
        {
            await record.Write(record.State with { Reason = reason });
        }
    }

    private static Task End(SweepRecord record, string? reason = null) =>
        record.Write(record.State with { Phase = SweepPhase.Succeeded, Reason = reason ?? record.State.Reason });

    private async Task<SweepRecord> Train(string project, string reason, int turns = 1)
    {
        var record = await Open(project);
        await record.Write(Begin(reason));
        await Decide(record, reason, turns);
        return record;
    }

    private List<string> ReadFiles() =>
        [
            .. Directory
                .GetFiles(Folder.Root)
                .Order()
                .Select(file => $"{File.GetLastWriteTimeUtc(file):O} {File.ReadAllText(file)}"),
        ];

    private SweepFolder GetFolder(string project) =>
        new ResultsLayout(Path.Combine(_root.Path, project, "results")).GetSweep("s");

    private Task<SweepRecord> Open(string project) =>
        Records.Open(Records.Journal(Path.Combine(_root.Path, project, "records")), GetFolder(project).Root);
}
