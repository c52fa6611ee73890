using DivCo.Engine.Training;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;

namespace DivCo.Training.Tests.Gan;

public sealed class OverlapTests
{
    private static readonly TimeSpan _timeout = TimeSpan.FromMinutes(1);

    [Fact]
    public void Exchange_and_work_run_at_the_same_time_and_both_finish()
    {
        using var exchanging = new ManualResetEventSlim();
        using var computing = new ManualResetEventSlim();
        var overlap = new Overlap();
        var here = Environment.CurrentManagedThreadId;
        var there = 0;
        overlap.Run(
            () =>
            {
                there = Environment.CurrentManagedThreadId;
                exchanging.Set();
                Assert.True(computing.Wait(_timeout, TestContext.Current.CancellationToken));
            },
            [
                () =>
                {
                    Assert.Equal(here, Environment.CurrentManagedThreadId);
                    Assert.True(exchanging.Wait(_timeout, TestContext.Current.CancellationToken));
                    computing.Set();
                },
            ]
        );
        Assert.NotEqual(here, there);
        Assert.True(overlap.Hidden > TimeSpan.Zero);
    }

    [Fact]
    public void Without_work_there_is_no_other_thread()
    {
        var here = Environment.CurrentManagedThreadId;
        var there = 0;
        new Overlap().Run(() => there = Environment.CurrentManagedThreadId, []);
        Assert.Equal(here, there);
    }

    [Fact]
    public void A_failed_exchange_throws_its_own_exception_after_the_current_piece_of_work()
    {
        using var working = new ManualResetEventSlim();
        using var failing = new ManualResetEventSlim();
        var lost = new PeerLost();
        var done = false;
        var overlap = new Overlap();
        Assert.Same(
            lost,
            Assert.Throws<PeerLost>(() =>
                overlap.Run(
                    () =>
                    {
                        Assert.True(working.Wait(_timeout, TestContext.Current.CancellationToken));
                        failing.Set();
                        throw lost;
                    },
                    [
                        () =>
                        {
                            working.Set();
                            Assert.True(failing.Wait(_timeout, TestContext.Current.CancellationToken));
                            done = true;
                        },
                    ]
                )
            )
        );
        Assert.Equal((true, TimeSpan.Zero), (done, overlap.Hidden));
    }

    [Fact]
    public void Failed_work_throws_after_the_exchange_has_ended()
    {
        using var ending = new ManualResetEventSlim();
        var ended = false;
        Assert.Throws<TimeoutException>(() =>
            new Overlap().Run(
                () =>
                {
                    Assert.True(ending.Wait(_timeout, TestContext.Current.CancellationToken));
                    ended = true;
                },
                [
                    () =>
                    {
                        ending.Set();
                        throw new TimeoutException();
                    },
                ]
            )
        );
        Assert.True(ended);
    }

    /// <summary>
    /// The discriminator's update needs no negatives, so a rank can generate them while it exchanges the discriminator's gradients.
    /// This is possible for shards that have only negatives and no queries. With two shards, only the second rank has such a shard.
    /// </summary>
    [Theory]
    [InlineData(2, ActivationMemory.AllShards, true)]
    [InlineData(2, ActivationMemory.OneShard, true)]
    [InlineData(4, ActivationMemory.AllShards, true)]
    [InlineData(4, ActivationMemory.OneShard, false)]
    public void Negatives_are_generated_during_the_exchange_of_the_discriminator(
        int negativeShards,
        ActivationMemory memory,
        bool expected
    )
    {
        using var folder = new TrainingFolder();
        var config = TestTrials.Config(1, negativeShards, Norm.None);
        var hidden = Ranks.Run(2, communicator =>
        {
            using var replica = folder.Replica(config);
            var task = replica.EnsureState().Task;
            task.Begin(0);
            using var runner = new UpdateRunner(task, communicator, memory);
            _ = runner.Run(task.Updates[0], 0);
            return runner.HiddenExchange;
        });
        Assert.Equal(expected, hidden[1] > TimeSpan.Zero);
        Assert.Equal(expected && negativeShards == 4, hidden[0] > TimeSpan.Zero);
    }

    private sealed class PeerLost : Exception;
}
