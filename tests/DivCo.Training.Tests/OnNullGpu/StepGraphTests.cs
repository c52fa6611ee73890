using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Training.Gan;
using DivCo.Training.Hardware;
using DivCo.Training.Loop;
using DivCo.Training.Torch;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.OnNullGpu;

/// <summary>Tests that CUDA graphs never change a result: neither if they work, nor if they fail, nor if they are wrong.</summary>
public sealed class StepGraphTests : NullGpuTest
{
    [Theory]
    [InlineData("every option")]
    [InlineData("two optimizers")]
    public async Task Graphs_give_the_same_checkpoints_and_losses(string name)
    {
        var trial = GpuTrial.Create(name);
        var before = Counters(1);
        var expected = await WithoutGraphs(trial);
        Assert.Equal(0, (Counters(1) - before).GraphLaunches);
        var actual = await trial.Train(_ => Gpu(1), 1);
        Assert.Equal(new string?[2], actual.Tested);
        Assert.Equal(expected, actual.Results);

        // Each kind is replayed in its test and in two steps.
        Assert.Equal(6, (Counters(1) - before).GraphLaunches);
    }

    [Theory]
    [InlineData("norms")]
    [InlineData("paired")]
    [InlineData("unpaired")]
    [Trait("speed", "long")]
    public Task Graphs_give_the_same_checkpoints_and_losses_for_other_networks(string name) =>
        Graphs_give_the_same_checkpoints_and_losses(name);

    /// <summary>Each run has new threads, but autograd keeps its thread for a GPU. That must not change the penalty's bits.</summary>
    [Fact]
    [Trait("speed", "long")]
    public async Task An_own_metric_and_a_gradient_penalty_give_the_same_results_with_graphs_and_on_several_GPUs()
    {
        await Graphs_give_the_same_checkpoints_and_losses("penalty");
        await One_to_eight_GPUs_in_one_and_two_processes_give_the_same_results("penalty");
    }

    /// <summary>Some ranks have only negatives, slices lie across processes, and the ranks disagree about graphs.</summary>
    [Fact]
    public async Task Ranks_with_and_without_graphs_give_the_results_of_one_GPU()
    {
        var trial = GpuTrial.Create("classes", dataShards: 3, negativeShards: 2) with
        {
            UsesGraphs = rank => rank != 2,
        };
        var actual = await trial.Train(Gpu, 2, 3);
        Assert.Equal(new string?[2 * 4], actual.Tested);
        Assert.Equal(await WithoutGraphs(trial), actual.Results);
    }

    [Theory]
    [InlineData("classes")]
    [InlineData("norms")]
    [InlineData("paired")]
    [InlineData("unpaired")]
    [Trait("speed", "long")]
    public async Task One_to_eight_GPUs_in_one_and_two_processes_give_the_same_results(string name)
    {
        var trial = GpuTrial.Create(name, dataShards: name == "classes" ? 4 : 2, negativeShards: 2);
        var expected = await WithoutGraphs(trial);
        int[][] layouts =
            name == "classes"
                ?
                [
                    [1],
                    [2],
                    [3],
                    [8],
                    [1, 1],
                    [2, 1],
                    [4, 4],
                ]
                :
                [
                    [3],
                    [4, 4],
                ];
        foreach (var processes in layouts)
        {
            var memory = processes is [3] ? ActivationMemory.OneShard : ActivationMemory.AllShards;
            var actual = await (trial with { Memory = memory }).Train(Gpu, processes);
            Assert.Equal(new string?[2 * processes.Sum()], actual.Tested);
            Assert.Equal(expected, actual.Results);
        }
    }

    /// <summary>The second rank fails in the middle of a replayed step. The first one continues alone, from its last complete update.</summary>
    [Fact]
    public async Task A_rank_that_loses_its_peer_during_a_replay_continues_to_the_same_hash()
    {
        var trial = GpuTrial.Create("classes", dataShards: 2);
        var config = trial.Config with { ContrastEvery = 1 };
        using var folder = new TrainingFolder { DeviceOf = Gpu };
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
        Assert.Contains(folder.StateHash, await WithoutGraphs(trial with { Config = config }));
    }

    /// <summary>If the fault has a number, only that call fails. A capture of this trial has some hundred launches.</summary>
    [Theory]
    [InlineData("begin_capture:801:1")]
    [InlineData("captured_launch:900:150")]
    [InlineData("end_capture:901:2")]
    [InlineData("instantiate:2")]
    [InlineData("graph_launch:2")]
    public async Task After_a_failure_the_trial_continues_without_graphs(string fault)
    {
        ExpectsProblems = true;
        var trial = GpuTrial.Create("classes");
        var expected = await WithoutGraphs(trial);
        Set("fail", fault);
        var actual = await trial.Train(_ => Gpu(1), 1);
        TestContext.Current.TestOutputHelper!.WriteLine(actual.Tested[^1] ?? "");
        Assert.Equal(actual.Tested[^1], Assert.Single(actual.Tested, failure => failure is not null));
        Assert.Equal(expected, actual.Results);
        Assert.DoesNotContain(Log.Problems, problem => problem.Kind == "race");
    }

    /// <summary>cuDNN chooses kernels during a capture too.</summary>
    [Fact]
    public async Task A_capture_that_runs_out_of_memory_ends_the_run()
    {
        ExpectsProblems = true;
        Set("fail", "captured_malloc:2");
        await Assert.ThrowsAsync<MemoryShortageException>(() => GpuTrial.Create("classes").Train(_ => Gpu(1), 1));
    }

    [Fact]
    public async Task A_GPU_that_is_more_than_half_full_captures_nothing()
    {
        using var ballast = Gpu(1).Empty([60L << 30], ScalarType.Byte);
        var trained = await GpuTrial.Create("classes").Train(_ => Gpu(1), 1);
        ballast.Dispose();
        Gpu(1).ReleaseMemory();
        Assert.Mentions(Assert.Single(trained.Tested)!, "75 %");
        Assert.DoesNotContain(Log.Events, entry => entry.Kind == "captured");
    }

    /// <summary>With two workers, the fault shows only in what a rank would send: a graph's test replaces what it receives.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void A_number_that_the_capture_freezes_is_found_even_if_it_changes_only_late(int workers)
    {
        var expected = Train(usesGraphs: false, isFrozen: true);
        Assert.Equal((expected.Weight, null), Train(usesGraphs: true, isFrozen: false));
        var (weight, failure) = Train(usesGraphs: true, isFrozen: true);
        Assert.Equal(expected.Weight, weight);
        Assert.Mentions(failure!, "2", $"{LateSlope.Steps}");

        (float Weight, string? Failure) Train(bool usesGraphs, bool isFrozen) => Ranks.Run(workers, communicator =>
            {
                var task = new LateSlope(Gpu(communicator.Rank), isFrozen);
                using var state = new TrainingState(task);
                using var steps = new StepRunner(state, communicator, ActivationMemory.AllShards);
                List<string?> tested = [];
                if (usesGraphs)
                {
                    steps.UseGraphs(LateSlope.Steps, tested.Add);
                }

                while (state.Step < LateSlope.Steps)
                {
                    steps.Run(() => false, TestContext.Current.CancellationToken);
                }

                return (ComputeDevice.Read<float>(task.State[0].Buffer)[0], usesGraphs ? Assert.Single(tested) : null);
            })[0];
    }

    private static async Task<string[]> WithoutGraphs(GpuTrial trial) =>
        (await (trial with { UsesGraphs = _ => false }).Train(_ => Gpu(1), 1)).Results;

    /// <summary>A task with one weight, whose loss is the weight times a slope. The slope changes its sign after half of the steps.</summary>
    private sealed class LateSlope : GanTask
    {
        public const int Steps = 20;

        /// <param name="isFrozen">True to pass the slope as an argument of a kernel, which is a bug. False to pass it as an input.</param>
        public LateSlope(ComputeDevice device, bool isFrozen)
            : base(TestTrials.Config(dataShards: 2).With(Tests.Terms.None), TestTrials.Modes, device)
        {
            Allocate(new TensorLayout([new TensorSpec("w", [1], InitialValue.Constant(0))]));
            Updates = [new Linear(this, isFrozen)];
        }

        protected override Tensor CallGenerator(
            IReadOnlyList<FlatTensors> state,
            int condition,
            Tensor latents,
            Tensor input
        ) => throw new NotSupportedException();

        private sealed class Linear(LateSlope task, bool isFrozen) : GanUpdate
        {
            public override string LossName => "loss_w";

            public override IReadOnlyList<FlatTensors> Trained => task.State;

            protected override IReadOnlyList<string> SumNames => [LossName];

            public override ShardOutput Forward(int shard)
            {
                var weight = task.State[0].Leaves["w"].to(float64);
                using var frozen = Slope(task.Inputs.Step).ToScalar();
                var input = task.Inputs.GetOrCreate("slope", step =>
                    [ComputeDevice.Cpu.From<double>([Slope(step)], 1)]
                )[0];
                var loss = isFrozen ? weight * frozen : weight * input;
                return new ShardOutput(Pack([new(LossName, loss[0], Count: 1)]), null, []);
            }

            protected override IReadOnlyList<LossTerm> CreateTerms(IReadOnlyDictionary<string, Tensor> means) =>
                [new(LossName, 1, means[LossName])];

            private static double Slope(int step) => step < Steps / 2 ? 1 : -1;
        }
    }
}
