using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Training;
using DivCo.Tasks.Gan;

namespace DivCo.Training.Tests.OnNullGpu;

/// <summary>Tests that checkpoints and losses don't depend on the number of GPUs, nor on their processes.</summary>
public sealed class GpuLayoutTests : NullGpuTest
{
    /// <summary>Some ranks have only negatives, and slices lie across processes.</summary>
    [Fact]
    public async Task Five_GPUs_in_two_processes_give_the_results_of_one()
    {
        var trial = GpuTrial.Create("classes", dataShards: 3, negativeShards: 2);
        Assert.Equal(await TrainAlone(trial), await (trial with { IsMeasured = true }).Train(Gpu, 2, 3));
    }

    /// <summary>Each run has new threads, but autograd keeps its thread for a GPU. That must not change the penalty's bits.</summary>
    [Theory]
    [InlineData("classes")]
    [InlineData("norms")]
    [InlineData("penalty")]
    [InlineData("paired")]
    [InlineData("unpaired")]
    [Trait("speed", "long")]
    public async Task One_to_eight_GPUs_in_one_and_two_processes_give_the_same_results(string name)
    {
        var trial = GpuTrial.Create(name, dataShards: name == "classes" ? 4 : 2, negativeShards: 2);
        if (name is "paired" or "unpaired")
        {
            // These steps have thousands of kernels, and two of them show both kinds.
            trial = trial with { Config = trial.Config with { Steps = 2 } };
        }

        var expected = await TrainAlone(trial);
        List<int[]> layouts =
        [
            [3],
            [4, 4],
        ];
        if (name == "classes")
        {
            layouts.AddRange([
                [1],
                [2],
                [8],
                [1, 1],
                [2, 1],
            ]);
        }

        foreach (var processes in layouts)
        {
            var memory = processes is [3] ? ActivationMemory.OneShard : ActivationMemory.AllShards;
            Assert.Equal(expected, await (trial with { Memory = memory }).Train(Gpu, processes));
        }
    }

    /// <summary>The second rank fails in the middle of a step. The first one continues alone, from its last complete update.</summary>
    [Fact]
    public async Task A_rank_that_loses_its_peer_during_a_step_continues_to_the_same_hash()
    {
        var trial = GpuTrial.Create("classes", dataShards: 2);
        var config = trial.Config with { ContrastEvery = 1 };
        using var folder = new TrainingFolder { DeviceOf = Gpu, IsMeasured = false };
        using var survivor = new BuiltInReplica(config, trial.Data, Gpu(0));
        using var lost = new BuiltInReplica(config, trial.Data, Gpu(1));
        var hub = new ExchangeHub
        {
            Kill = ScriptedKill.Parse("device=silo/cpu001,update=5,phase=before_send,error=lost"),
        };
        var errors = Ranks.Run(
            2,
            communicator =>
                Record.Exception(() =>
                {
                    using (communicator)
                    {
                        TrainingLoop.Run(
                            folder.Rank(communicator.Rank == 0 ? survivor : lost, communicator),
                            TestContext.Current.CancellationToken
                        );
                    }
                }),
            hub
        );
        Assert.IsType<PeerLostException>(errors[0]);
        Assert.Equal(5, survivor.Updates);
        Ranks.Run(
            1,
            communicator =>
                TrainingLoop.Run(folder.Rank(survivor, communicator), TestContext.Current.CancellationToken),
            epoch: 2
        );
        Assert.Contains(folder.StateHash, await TrainAlone(trial with { Config = config }));
    }

    private static Task<string[]> TrainAlone(GpuTrial trial) => trial.Train(_ => Gpu(1), 1);
}
