using DivCo.Engine.Inputs;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Diagnosis;

namespace DivCo.Training.Tests.Gan;

/// <summary>The explanations of built-in tasks. That they leave no trace follows from the hashes in <see cref="SkippedUpdateTests"/>.</summary>
public sealed class BuiltInExperimentsTests(ITestOutputHelper output)
{
    [Theory]
    [InlineData(true, Norm.Batch, 1, "variance of the layer generator.layer1.norm")]
    [InlineData(false, Norm.Batch, 2, "variance of the layer discriminator.layer2.norm")]
    [InlineData(false, Norm.None, 1, "gradient of discriminator.layer")]
    [Trait("speed", "slow")]
    public void A_bad_row_is_named_with_its_step_and_the_layer(
        bool isInCondition,
        Norm norm,
        int batches,
        string origin
    )
    {
        var config = OutlierImages.Config with { Steps = 3, CheckpointEvery = 3, DiscriminatorUpdates = batches };
        using var folder = new TrainingFolder { Data = new OutlierImages(isInCondition), IsMeasured = false };
        folder.Run(config with { Model = config.Model with { Norm = norm } }, workers: 2);

        var skip = folder.Skips[0];
        output.WriteLine(skip.Explanation!);
        Assert.Equal((((OutlierImages.BadSteps[0] - 1) / batches) + 1, "d"), (skip.Step, skip.Update));
        Assert.Contains($"example {OutlierImages.BadRow}", Assert.Single(skip.BadRows).Split(" + "));
        Assert.Mentions(skip.Explanation!, $"Step {skip.Step}", origin, skip.BadRows[0]);
    }

    /// <summary>An experiment that takes all rows from another step must have that step's inputs, and the names must be those of the rows read.</summary>
    [Theory]
    [InlineData("BicycleGAN")]
    [InlineData("domains")]
    public void Each_task_reads_replaced_rows_and_lists_those_of_a_step(string name)
    {
        var (config, data) = ShapedTrials.Create(name, 32);
        using var task = TaskCatalog.Create(config, data, ComputeDevice.Cpu);
        var own = Compute(step: 0);
        task.ReplaceRows([1]);
        Assert.NotEqual(own, Compute(step: 0));
        task.ReplaceRows([0]);
        Assert.Equal(own, Compute(step: 0));

        // Only the larger domain, B, is read in the order of an epoch.
        var (stream, count) = data is ImagePairs pairs ? (0, pairs.Count) : (1, ((ImageDomains)data).CountB);
        var rows = task.ListRows(step: 0, position: 0).Where(row => row.Stream == stream).Select(row => row.Index);
        Assert.Equal(ShardedSampler.Order(config.Seed, epoch: 0, count)[0], rows.First());

        double[] Compute(int step)
        {
            using var scope = TorchSharp.torch.NewDisposeScope();
            task.Begin(step);
            return ComputeDevice.Read<double>(task.Updates[0].Forward(0).Statistics!);
        }
    }

    [Fact]
    public void A_NaN_of_the_backward_pass_is_found_in_the_last_layer_that_has_it()
    {
        LayerResult[] layers = [new("g.b", "output", 1), new("g.b.norm", "output", 7), new("g.a", "output", 2)];
        (string, double)[] gradients = [("g.a.weight", 1), ("g.b.norm.bias", double.NaN), ("g.b.weight", double.NaN)];

        var origin = LayerFaults.FindOrigin(layers, terms: [], gradients);

        Assert.True(origin.IsBackward);
        Assert.Mentions(origin.Event, "g.b.norm.bias", "NaN");
        Assert.Mentions(Assert.Single(origin.Places), "g.b.norm", "7");
    }
}
