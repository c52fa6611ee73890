using System.Runtime.InteropServices;
using DivCo.Engine.Training;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Gan.Paired;
using DivCo.Training.Tests.Gan.Unpaired;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Torch;

/// <summary>Tests of what makes a training fit for GPUs, as far as a CPU can show it. The others are in the folder OnNullGpu.</summary>
[Trait("speed", "slow")]
public sealed class ComputeDeviceTests(ITestOutputHelper output)
{
    /// <summary>
    /// The limits are a tenth above what a step needs today. <paramref name="limit"/> and <paramref name="limitWithoutOneDnn"/> count
    /// all operators, including views and operators that call others. <paramref name="kernels"/> counts only operators that start a
    /// kernel on a GPU. This limit applies only with oneDNN, because libtorch's own convolutions consist of several operators.
    /// </summary>
    [Theory]
    [InlineData("class_conditional", 2, 3980, 10100, 670)]
    [InlineData("class_conditional", 1, 2130, 5600, 365)]
    [InlineData("paired", 2, 8050, 12700, 1290)]
    [InlineData("paired", 1, 4090, 6400, 650)]
    [InlineData("unpaired", 2, 45000, 57200, 7430)]
    [InlineData("unpaired", 1, 22550, 28700, 3750)]
    public void A_step_dispatches_no_more_operators_than_it_needs(
        string task,
        int shards,
        int limit,
        int limitWithoutOneDnn,
        int kernels
    )
    {
        var (config, dataset) = Trials().Single(trial => trial.Config.Task == task);
        Ranks.Run(1, communicator =>
        {
            OwnOperators.Replacement = []; // as on a GPU
            using var scope = NewDisposeScope();
            using var state = new TrainingState(
                TaskCatalog.Create(config with { DataShards = shards }, dataset, ComputeDevice.Cpu)
            );
            using var runner = new UpdateRunner(state.Task, communicator, ActivationMemory.AllShards);
            state.Task.Begin(0);
            using var _ = new OperatorCount();
            runner.RunStep(state);
            var started = OperatorCount.Kernels.Values.Sum();
            output.WriteLine($"{task} in {shards}: {OperatorCount.Value} operators, {started} kernels");
            var hasOneDnn = !TorchRuntime.CpuDescription.Contains("onednn off", StringComparison.Ordinal);
            Assert.InRange(OperatorCount.Value, 100, hasOneDnn ? limit : limitWithoutOneDnn);
            Assert.True(!hasOneDnn || started <= kernels, $"{started} kernels, expected at most {kernels}");
            return 0;
        });
    }

    [Theory]
    [InlineData("class_conditional")]
    [InlineData("paired")]
    [InlineData("unpaired")]
    [Trait("speed", "long")]
    public void Inputs_that_are_prepared_as_for_a_GPU_give_the_same_hash(string task)
    {
        var (trial, dataset) = Trials().Single(trial => trial.Config.Task == task);
        var config = trial with { DataShards = 1, Augment = task == "class_conditional" };
        Assert.Equal(Run(ComputeDevice.Cpu), Run(LikeGpu));

        string Run(ComputeDevice device) => Ranks.Run(1, communicator =>
            {
                using var replica = new BuiltInReplica(config, dataset, device);
                using var steps = new StepRunner(replica.EnsureState(), communicator, ActivationMemory.AllShards);
                while (replica.Step < 3)
                {
                    steps.Run(() => false, TestContext.Current.CancellationToken);
                }

                return replica.Sha256();
            })[0];
    }

    [Fact]
    public void A_backward_pass_that_fails_throws()
    {
        using var scope = NewDisposeScope();
        Assert.Throws<ExternalException>(() => LossGradient.Compute(ones(2, float64), leaf =>
            {
                var squares = (leaf * leaf).sum();
                autograd.backward(squares, inputs: [leaf]); // frees the graph, so the backward pass under test fails
                return [new LossTerm("loss", 1, squares)];
            }));
    }

    /// <summary>On GPUs, libtorch's reflection padding has no deterministic gradient, so DivCo joins mirrored strips instead.</summary>
    [Fact]
    public void A_training_in_bfloat16_is_another_one_and_the_same_for_any_number_of_workers()
    {
        var config = TestTrials.Config(2, norm: Norm.Instance) with { Steps = 1 };
        var half = config with { Precision = Precision.Bf16 };
        var alone = Train(half);
        Assert.Equal(alone.StateHash, Train(half, workers: 2).StateHash);
        var exact = Train(config);
        Assert.NotEqual(exact.StateHash, alone.StateHash);
        Assert.All(
            exact.Reports[0].Metrics.Where(metric => metric.Key.StartsWith("loss", StringComparison.Ordinal)),
            loss =>
                Assert.Equal(loss.Value, alone.Reports[0].Metrics[loss.Key], 0.05 * Math.Max(1, Math.Abs(loss.Value)))
        );
    }

    /// <summary>A CPU thread whose inputs are prepared and copied as for a GPU.</summary>
    internal static ComputeDevice LikeGpu { get; } =
        new(ComputeDevice.Cpu.Device, ComputeDevice.Cpu.Description) { KeepsInputs = true };

    private static IEnumerable<(TrainingConfig Config, Dataset Dataset)> Trials() =>
        [
            (TestTrials.Config(2).With(Terms.All), TestTrials.Modes),
            (PairedTrials.Config() with { DataShards = 2, NegativeShards = 1 }, PairedTrials.Waves),
            (UnpairedTrials.Config(2), UnpairedTrials.Waves),
        ];

    private static TrainingFolder Train(TrainingConfig config, int workers = 1)
    {
        using var folder = new TrainingFolder();
        folder.Run(config with { CheckpointEvery = config.Steps, ReportEvery = 1 }, workers);
        return folder;
    }
}
