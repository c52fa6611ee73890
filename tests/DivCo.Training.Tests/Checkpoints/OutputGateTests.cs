using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Sweeps.Settings;

namespace DivCo.Training.Tests.Checkpoints;

/// <summary>
/// Training on a disk that is really full. The training blocks and reports the reason. Once there
/// is space again, it continues and ends with the same weights as without the interruption.
/// </summary>
public sealed class OutputGateTests
{
    private const int Megabytes = 16;

    private static readonly TrainingConfig _config = TestTrials.Config(dataShards: 2) with
    {
        Steps = 6,
        CheckpointEvery = 1,
    };
    private static readonly TimeSpan _timeout = TimeSpan.FromMinutes(1);

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Fact]
    [Trait("speed", "slow")]
    public async Task A_training_on_a_full_disk_blocks_and_continues_when_there_is_room()
    {
        using var mount = new TemporaryFolder();
        using var disk = SmallDisk.Mount(mount, Megabytes);
        using var folder = new TrainingFolder(mount.Path);
        disk.Fill();
        var output = new OutputGate();
        var steps = new int[2];
        var training = Task.Factory.StartNew(() => Ranks.Run(2, communicator =>
                {
                    using var replica = folder.Replica(_config);
                    TrainingLoop.Run(folder.Rank(replica, communicator) with { Output = output }, Token);
                    return steps[communicator.Rank] = replica.Step;
                }), Token, TaskCreationOptions.LongRunning, TaskScheduler.Default);
        var blocker = await Blocker(output);
        Assert.Contains("cannot write", blocker);
        Assert.Contains(mount.Path, blocker);
        Assert.Contains("No space left on device", blocker);
        Assert.Equal([0, 0], steps);
        Assert.Empty(folder.Written);

        // With free space again, the training must write every picture and checkpoint completely.
        disk.Empty();
        await training.WaitAsync(_timeout, Token);
        Assert.Equal([6, 6], steps);
        Assert.Null(output.Blocker);
        Assert.Equal(TrainingFolder.Train(_config, workers: 1), folder.StateHash);
        Assert.Equal(Enumerable.Range(1, 6), folder.Written.Select(written => written.Manifest.Step));
        Assert.Equal(6, Directory.GetFiles(folder.Samples, "step-*.png").Length);
        Assert.All(folder.Written, written =>
            folder.Checkpoints.Verify(written.Path, TrainingFolder.TrialHash, written.ManifestSha256)
        );
        Assert.Equal(folder.Written.Select(written => written.Name), folder.Checkpoints.ListNames());
    }

    [Fact]
    [Trait("speed", "slow")]
    public async Task A_blocked_training_can_be_cancelled_and_its_replica_holds_the_last_commit()
    {
        using var mount = new TemporaryFolder();
        using var disk = SmallDisk.Mount(mount, Megabytes);
        using var folder = new TrainingFolder(mount.Path);
        disk.MakeReadOnly();
        var output = new OutputGate();
        using var abort = CancellationTokenSource.CreateLinkedTokenSource(Token);
        using var replica = folder.Replica(_config);
        var training = Task.Factory.StartNew(() => Ranks.Run(1, communicator => Record.Exception(() =>
                    {
                        TrainingLoop.Run(folder.Rank(replica, communicator) with { Output = output }, abort.Token);
                    })), Token, TaskCreationOptions.LongRunning, TaskScheduler.Default);
        Assert.Contains("Read-only file system", await Blocker(output));
        await abort.CancelAsync();
        Assert.IsAssignableFrom<OperationCanceledException>(Assert.Single(await training.WaitAsync(_timeout, Token)));
        Assert.Null(output.Blocker);

        // Another run can continue from this replica, as after any failure.
        disk.MakeWritable();
        Assert.InRange(replica.Step, 1, 3);
        Ranks.Run(1, communicator => TrainingLoop.Run(folder.Rank(replica, communicator), Token), epoch: 2);
        Assert.Equal(TrainingFolder.Train(_config, workers: 1), folder.StateHash);
    }

    [Fact]
    public void The_gate_opens_when_everybody_who_closed_it_has_opened_it()
    {
        var gate = new OutputGate();
        object one = new(),
            other = new();
        gate.Close(one, "cannot write one");
        gate.Close(other, "cannot write other");
        gate.Close(one, "cannot write one");
        gate.Open(other);
        gate.Open(other);
        Assert.Equal("cannot write one", gate.Blocker);
        using var cancelled = new CancellationTokenSource();
        cancelled.Cancel();
        Assert.ThrowsAny<OperationCanceledException>(() => gate.WaitUntilOpen(cancelled.Token));
        gate.Open(one);
        gate.WaitUntilOpen(Token);
    }

    [Fact]
    public void Pauses_between_attempts_grow_up_to_a_limit()
    {
        var pauses = Enumerable.Range(1, 100).Select(OutputGate.RetryDelay).ToList();
        Assert.Equal(pauses.Order(), pauses);
        Assert.Equal(
            (TimeSpan.FromSeconds(0.5), TimeSpan.FromSeconds(1), TimeSpan.FromSeconds(10)),
            (pauses[0], pauses[1], pauses[^1])
        );
    }

    [Fact]
    public void A_slow_writer_closes_the_gate_and_is_never_given_up()
    {
        var gate = new OutputGate();
        List<string?> blockers = [];
        gate.WaitForWriter(
            _ =>
            {
                blockers.Add(gate.Blocker);
                return blockers.Count == 3;
            },
            "slow"
        );
        Assert.Equal([null, "slow", "slow"], blockers);
        Assert.Null(gate.Blocker);
    }

    private static async Task<string> Blocker(OutputGate output)
    {
        using var deadline = CancellationTokenSource.CreateLinkedTokenSource(Token);
        deadline.CancelAfter(_timeout);
        while (true)
        {
            if (output.Blocker is { } blocker)
            {
                return blocker;
            }

            await Task.Delay(20, deadline.Token);
        }
    }
}
