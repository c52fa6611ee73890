using DivCo.Engine.Training;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Gan.Alternating;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan.Negatives;

/// <summary>Tests the built-in networks with batch norm and whole batches.</summary>
public sealed class WholeBatchTests
{
    [Theory]
    [InlineData(2, 1)]
    [InlineData(5, 4)]
    public void Shards_of_negatives_have_the_gradient_of_one_shard(int negatives, int every)
    {
        var (expected, actual) = (Differentiate(Config(1, every)), Differentiate(Config(negatives, every)));
        Assert.All(expected.Zip(actual), pair =>
            Assert.InRange(ExactGradient.Distance(pair.First, pair.Second), 0, 1e-12)
        );
    }

    [Fact]
    public void Repeated_calls_and_the_queries_alone_give_the_update_of_one_shard_that_keeps_all_graphs()
    {
        // With a quarter of the weight, a term that counts four times is the same.
        var repeating = Config(negatives: 2, every: 4).With(Terms.DivCoWithExtraCode with { Contra = 0.25 });
        var keeping = Config(negatives: 1, every: 1).With(Terms.DivCoWithExtraCode with { Contra = 1 });
        var (expected, actual) = (UpdateGenerator(keeping), UpdateGenerator(repeating));
        Assert.InRange(ExactGradient.Distance(expected.Gradient, actual.Gradient), 0, 1e-5);
        Assert.Equal(expected.Statistics, actual.Statistics);
        Assert.Equal(actual.Gradient, UpdateGenerator(repeating, leastKept: 11).Gradient);
    }

    [Fact]
    public void Whole_steps_take_turns_and_keep_only_their_share_of_the_graphs()
    {
        using var scope = NewDisposeScope();
        using var task = TaskCatalog.Create(Config(negatives: 1, every: 8), TestTrials.Modes, ComputeDevice.Cpu);
        Assert.Equal(
            [8, 0, 0, 0, 0, 0, 0, 0, 8],
            Enumerable.Range(0, 9).Select(step => task.Latents.RowsAt(step, 0).Contrasted)
        );

        // CUDA graphs need that all steps with the term are of one kind, and all others of another.
        task.Begin(0);
        var kind = task.Inputs.Record(() => task.Updates[^1].Forward(0));
        Assert.Equal([0, 8, 16], Enumerable.Range(0, 20).Where(kind.Includes));
        Assert.Equal(2, CountKept(width: 64, batch: 32));
        Assert.Equal(11, CountKept(width: 4, batch: 4));

        int CountKept(int width, int batch)
        {
            var generator = AlternatingNetworks.CreateGenerator(task.Config.Model with { Width = width }, classes: 4);
            return KeptGraphs.For(task.Config with { BatchSize = batch }, generator).Count(batches: 11);
        }
    }

    [Fact]
    public void A_trial_has_one_hash_on_any_number_of_workers()
    {
        var config = Config(negatives: 2, every: 2) with { Negatives = 4, Steps = 3, BatchSize = 4 };
        Assert.Equal(Train(workers: 1, ActivationMemory.OneShard), Train(workers: 2, ActivationMemory.AllShards));

        string Train(int workers, ActivationMemory memory)
        {
            using var folder = new TrainingFolder();
            folder.Run(config with { CheckpointEvery = config.Steps }, workers, memory: memory);
            return folder.StateHash;
        }
    }

    private static TrainingConfig Config(int negatives, int every) =>
        TestTrials.Config(1, negatives).With(Terms.All with { ExtraCode = true }) with
        {
            Scheme = StepScheme.WholeBatches,
            ContrastEvery = every,
        };

    private static List<double[]> Differentiate(TrainingConfig config)
    {
        using var scope = NewDisposeScope();
        using var task = new AlternatingTask(config, TestTrials.Modes, ComputeDevice.Cpu, float64);
        task.DrawWeights(config.Seed);
        task.Begin(step: 4);
        return [.. task.Updates.Select(update => ExactGradient.OfShards(task, update))];
    }

    private static (double[] Gradient, double[] Statistics) UpdateGenerator(TrainingConfig config, int leastKept = 0)
    {
        using var scope = NewDisposeScope();
        using var task = new AlternatingTask(config, TestTrials.Modes, ComputeDevice.Cpu)
        {
            KeptGraphs = new(config.ContrastEvery, leastKept),
        };
        task.DrawWeights(config.Seed);
        using var alone = SingleUpdates.JoinAlone();
        using var runner = new UpdateRunner(task, alone, ActivationMemory.AllShards);
        task.Begin(step: 0);
        var sum = runner.Run(task.Updates[^1], number: 0);
        return (
            ComputeDevice.Read<double>(sum.Gradient.to(float64)),
            ComputeDevice.Read<double>(sum.NormStatistics[0].to(float64))
        );
    }
}
