using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Gan.Alternating;
using DivCo.Tasks.Gan.Unpaired;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Gan.Paired;
using DivCo.Training.Tests.Gan.Unpaired;
using DivCo.Training.Tests.Golden;
using static TorchSharp.torch;
using Generator = DivCo.Tasks.Gan.Unpaired.Generator;

namespace DivCo.Training.Tests.Gan;

/// <summary>Tests that the work which the tasks leave out, or share between rows, can't change their results.</summary>
public sealed class SavedWorkTests
{
    /// <summary>Three samples with second codes, of which two have a positive and two negatives.</summary>
    private static readonly LatentRows _order = new(3, 2, 2, HoldsQueries: true, SecondCode.Judged);

    [Theory]
    [InlineData(32, 32)]
    [InlineData(37, 50)]
    public void The_modulated_UNet_gives_the_same_with_one_way_down_for_each_condition(int height, int width)
    {
        using var scope = NewDisposeScope();
        var network = new ModulatedUNet(PairedTrials.Config().Model with { ImageSize = new ImageSize(height, width) });
        var parameters = Draw(network.Parameters);
        var conditions = Draw([3, 1, height, width], seed: 1);
        var latents = Draw([_order.Count, 4], seed: 2);

        AssertSameWithGradients(
            network.Forward(parameters, new(null, null), latents, _order.Expand(conditions)),
            network.Forward(parameters, new(null, null), latents, conditions, _order),
            [.. parameters.Values]
        );
    }

    [Theory]
    [InlineData(8, 8)]
    [InlineData(2, 5)]
    public void The_generator_of_DRIT_gives_the_same_with_its_blocks_once_for_each_content(int height, int width)
    {
        using var scope = NewDisposeScope();
        var parameters = Draw(new Generator(UnpairedTrials.Config().Model).Parameters);
        var contents = Draw([3, 16, height, width], seed: 1);
        var latents = Draw([_order.Count, 3], seed: 2);
        var used = parameters.Where(tensor => !tensor.Key.StartsWith("generator.b.", StringComparison.Ordinal));

        AssertSameWithGradients(
            new ReferenceNetworks(parameters).Generate("a", _order.Expand(contents), latents),
            Generator.Forward(parameters, Domain.A, contents, latents, _order),
            [contents, latents, .. used.Select(tensor => tensor.Value)]
        );
    }

    [Theory]
    [InlineData("classes")]
    [InlineData("modulated")]
    [InlineData("BicycleGAN")]
    [InlineData("domains")]
    public void Terms_with_the_weight_0_give_the_bits_and_the_layers_of_a_plain_GAN(string name)
    {
        var (config, data) = ShapedTrials.Create(name, 32, shards: 2);

        // DRIT's generator is always judged on two images for each sample if it has the contrastive term.
        config = config with { ExtraCode = name == "domains" };
        var plain = Run(config with { Terms = [] }, data);
        var baseline = Run(
            config with
            {
                Terms = new Terms(Contra: 0, Ms: 0).OfTrial,
                ExtraCode = false,
                NegativeShards = 2,
            },
            data
        );

        Assert.Equal(plain.Results, baseline.Results);
        Assert.Equal(plain.Layers, baseline.Layers);
    }

    [Fact]
    public void Latent_regression_with_the_weight_0_keeps_its_tensors_and_reports_nothing()
    {
        var config = TestTrials.Config().With(new Terms(Z: 0));
        var results = Run(config, TestTrials.Modes).Results;

        Assert.All(results["gradient1.discriminator.latent_head.weight"], value => Assert.Equal(0, value));
        Assert.DoesNotContain("loss1.loss_latent", results.Keys);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Reconstructions_with_the_weight_0_are_left_out_and_the_gradient_stays(bool encodesAttributes)
    {
        using var scope = NewDisposeScope();
        var config = (encodesAttributes ? UnpairedTrials.Config() : UnpairedTrials.Cycle()) with { BatchSize = 1 };

        var (left, fewer) = Differentiate(0);
        var (computed, all) = Differentiate(1e-30);

        Assert.InRange(ExactGradient.Distance(computed, left), 0, 1e-12);
        Assert.InRange(fewer, 1, 0.8 * all);

        (double[] Gradient, int Layers) Differentiate(double weight)
        {
            var trial = config with { Unpaired = config.Unpaired! with { LambdaL1 = weight } };
            using var task = new UnpairedTask(trial, UnpairedTrials.Waves, ComputeDevice.Cpu, float64);
            InitialWeights.Draw(task.State, config.Seed);
            task.Begin(0);
            using var watch = LayerWatch.Start();
            var gradient = ExactGradient.OfShards(task, task.Updates[encodesAttributes ? ^2 : ^1]);
            return (gradient, watch.Read().Count);
        }
    }

    /// <summary>With <c>r1</c>, real and generated images get a call each.</summary>
    [Theory]
    [InlineData("modulated", Norm.Instance, true)]
    [InlineData("classes", Norm.Instance, true)]
    [InlineData("projection", Norm.None, true)]
    [InlineData("classes", Norm.Batch, false)]
    public void Reals_and_fakes_share_a_call_of_the_discriminator_if_the_gradient_stays(
        string name,
        Norm norm,
        bool isShared
    )
    {
        using var scope = NewDisposeScope();
        var (config, data) = ShapedTrials.Create(name, 32);
        config = config with
        {
            Model = config.Model with { Norm = norm },
            BatchSize = 3,
            ExtraCode = true,
            Augment = false,
        };

        var (plain, layers) = Differentiate(r1: 0);
        var (apart, layersOfTwoCalls) = Differentiate(r1: 1e-30);

        Assert.InRange(ExactGradient.Distance(apart, plain), 0, 1e-12);
        Assert.Equal(isShared, layers < layersOfTwoCalls);

        (double[] Gradient, int Layers) Differentiate(double r1)
        {
            using var task = new AlternatingTask(
                config with
                {
                    R1 = r1,
                },
                (ConditionedImages)data,
                ComputeDevice.Cpu,
                float64
            );
            InitialWeights.Draw(task.State, config.Seed);
            task.Begin(0);
            using var watch = LayerWatch.Start();
            return (ExactGradient.OfShards(task, task.Updates[0]), watch.Read().Count);
        }
    }

    /// <summary>Returns the losses and gradients of a step, and the number of layers that it has run.</summary>
    private static (Dictionary<string, float[]> Results, int Layers) Run(TrainingConfig config, Dataset data)
    {
        using var task = TaskCatalog.Create(config, data, ComputeDevice.Cpu);
        var results = StepResults.Compute(task);
        using var scope = NewDisposeScope();
        using var watch = LayerWatch.Start();
        task.Begin(0);
        var last = task.Updates[^1];
        foreach (var shard in Enumerable.Range(0, task.Grid.Count).Where(shard => last.Includes(task.Grid, shard)))
        {
            last.Forward(shard);
        }

        return (results, watch.Read().Count);
    }

    private static void AssertSameWithGradients(Tensor expected, Tensor actual, Tensor[] inputs)
    {
        Assert.Equal(expected.shape, actual.shape);
        Assert.InRange(ExactGradient.Distance(Read([expected]), Read([actual])), 0, 1e-12);

        var weights = Draw(expected.shape, seed: 3);
        Assert.InRange(ExactGradient.Distance(Differentiate(expected), Differentiate(actual)), 0, 1e-11);

        double[] Differentiate(Tensor images) => Read(ExactGradient.Differentiate(images, inputs, weights));

        static double[] Read(IEnumerable<Tensor> tensors) =>
            [.. tensors.SelectMany(tensor => TensorMemory.Doubles(tensor.detach().contiguous()).ToArray())];
    }

    private static Dictionary<string, Tensor> Draw(TensorLayout layout) =>
        layout.Tensors.Index().ToDictionary(each => each.Item.Name, each => Draw(each.Item.Shape, 10 + each.Index));

    private static Tensor Draw(long[] shape, int seed)
    {
        var random = new Random(seed);
        var length = (int)shape.Aggregate(1L, (product, side) => product * side);
        var values = Enumerable.Range(0, length).Select(_ => (random.NextDouble() - 0.5) / 2);
        return TensorMemory.Float64([.. values]).view(shape).requires_grad_();
    }
}
