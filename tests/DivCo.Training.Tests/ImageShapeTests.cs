using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Pictures;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Evaluation;
using DivCo.Training.Tests.Gan.Paired;
using SkiaSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Tests;

/// <summary>Rectangles, odd sides, large images and other numbers of channels than 1 and 3.</summary>
public sealed class ImageShapeTests
{
    public ImageShapeTests() => TorchRuntime.Initialise();

    /// <summary>Each has the shortest side that the rules allow for its task.</summary>
    [Theory]
    [InlineData("classes", 8, 21)]
    [InlineData("projection", 8, 21)]
    [InlineData("modulated", 37, 24)]
    [InlineData("BicycleGAN", 37, 24)]
    [InlineData("domains", 16, 28)]
    [Trait("speed", "slow")]
    public void A_rectangle_gives_one_hash_for_one_and_three_workers(string trial, int height, int width)
    {
        var (config, data) = ShapedTrials.Create(trial, new(height, width), shards: 3);
        Assert.Equal(TrainingFolder.Train(config, workers: 1, data: data), Measure(config, data, workers: 3).Hash);
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("classes", 28, 28)]
    [InlineData("classes", 1023, 9)]
    [InlineData("pix2pix", 25, 255)]
    public void Other_shapes_are_measured_and_give_one_hash_for_one_and_two_workers(string trial, int height, int width)
    {
        var (config, data) = ShapedTrials.Create(trial, new(height, width), shards: 2);
        Assert.Equal(TrainingFolder.Train(config, workers: 1, data: data), Measure(config, data, workers: 2).Hash);
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("classes", 360, 640)]
    [InlineData("pix2pix", 360, 640)]
    [InlineData("BicycleGAN", 96, 48)]
    [InlineData("domains", 60, 100)]
    public void Larger_rectangles_give_one_hash_for_one_and_two_workers(string trial, int height, int width)
    {
        var (config, data) = ShapedTrials.Create(trial, new(height, width), shards: 2);
        Assert.Equal(TrainingFolder.Train(config, 1, data: data), TrainingFolder.Train(config, 2, data: data));
    }

    [Fact]
    [Trait("speed", "long")]
    public void The_largest_pairs_train_and_their_picture_is_scaled_down()
    {
        var (config, _) = ShapedTrials.Create("pix2pix", 1024);
        var data = new WavePairs(config.Model.InputChannels, config.Model.Channels, 1024, count: 10);
        var (_, picture) = Measure(config with { Steps = 1, Model = config.Model with { LatentDim = 0 } }, data, 1);

        // A row has the input, the target and a sample, each after a gap of 12 pixels. The rest is for headings, and names such as "example 1".
        Assert.InRange(picture.Width - (3 * (12 + 258)), 0, 130);
        Assert.Equal(42 + (8 * 258), picture.Height);
    }

    /// <summary>Leaves out the 160 samples of a checkpoint, which take minutes.</summary>
    [Theory]
    [Trait("speed", "long")]
    [InlineData("BicycleGAN")]
    [InlineData("domains")]
    public void The_largest_images_train_a_step(string trial)
    {
        var (config, data) = ShapedTrials.Create(trial, 1024);
        using var replica = new BuiltInReplica(config.With(Terms.None), data, ComputeDevice.Cpu);
        Ranks.Run(workers: 1, communicator =>
        {
            using var steps = new StepRunner(replica.EnsureState(), communicator, ActivationMemory.AllShards);
            return steps.Run(() => false, default);
        });
        var copy = new StateCopy(replica.EnsureState());
        copy.CopyFrom(replica.EnsureState());
        var snapshot = copy.ToSnapshot();
        Assert.Equal(1, snapshot.Step);
        Assert.All(snapshot.Weights, tensor => Assert.True(tensor.Values.ToArray().All(float.IsFinite), tensor.Name));
    }

    [Fact]
    [Trait("speed", "long")]
    public void Large_images_are_generated_in_several_calls_like_one_by_one()
    {
        var (config, data) = ShapedTrials.Create("classes", new(512, 1024));
        config = config.With(Terms.None) with { Model = config.Model with { Width = 1, Norm = Norm.Instance } };
        Assert.Equal(2, config.Model.CountRowsPerCall(3));
        using var task = Tasks.Gan.TaskCatalog.Create(config, data, ComputeDevice.Cpu);
        using var scope = NewDisposeScope();
        var latents = ComputeDevice.Cpu.From<float>([.. Enumerable.Range(0, 30).Select(i => MathF.Sin(i))], 3, 10);
        var all = task.Generate(task.State, 0, latents);
        var last = task.Generate(task.State, 0, latents.narrow(0, 2, 1));
        Assert.Equal([3, 2, 512, 1024], all.shape);
        Assert.True(all[2].equal(last[0]).all().item<bool>());
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("classes")]
    [InlineData("pix2pix")]
    public void Rectangles_are_evaluated(string trial)
    {
        var (config, data) = ShapedTrials.Create(trial, new(24, 28));
        using var cache = new TemporaryFolder();
        var settings = new EvaluationSettings { Samples = 100 };
        using var evaluator = new BuiltInEvaluator(settings, data, data, cache, ComputeDevice.Cpu, BatchRunner.Inline);
        using var replica = new BuiltInReplica(config, data, ComputeDevice.Cpu);
        var copy = new StateCopy(replica.EnsureState());
        copy.CopyFrom(replica.EnsureState());
        using var model = new TrainedModel(config, data, copy.ToSnapshot(), "here", ComputeDevice.Cpu);
        var real = evaluator.EvaluateReal(model).Metrics;
        var generated = evaluator.Evaluate(model).Metrics;
        Assert.InRange(real["frechet_distance"], -1e-3, generated["frechet_distance"] / 2);
    }

    [Theory]
    [InlineData("BicycleGAN")]
    [InlineData("pix2pix")]
    [InlineData("domains")]
    [Trait("speed", "long")]
    public void Augmentation_changes_the_weights_and_keeps_one_hash(string trial)
    {
        var (plain, data) = ShapedTrials.Create(trial, 24, shards: 2);
        var config = plain with { Augment = true };
        var hash = TrainingFolder.Train(config, workers: 1, data: data);
        Assert.Equal(hash, TrainingFolder.Train(config, workers: 2, data: data));
        Assert.NotEqual(hash, TrainingFolder.Train(plain, workers: 1, data: data));
    }

    [Fact]
    public void An_augmented_input_moves_with_its_target_and_keeps_its_values()
    {
        using var scope = NewDisposeScope();
        var drawn = new DiscriminatorAugmentation(seed: 1).Draw(real: true, time: 0, first: 0, samples: 4, size: 16);
        var augmentation = new ShardAugmentation(drawn);
        var images = ComputeDevice.Cpu.From<float>([.. Enumerable.Repeat(1f, 4 * 16 * 16)], 4, 1, 16, 16);
        var targets = ComputeDevice.Read<float>(augmentation.Apply(images));
        var inputs = ComputeDevice.Read<float>(augmentation.ApplyToConditions(images));
        Assert.Contains(0, inputs);
        Assert.Equal(targets.Select(value => value == 0 ? 0f : 1), inputs);
    }

    [Fact]
    public void A_resize_convolution_is_a_convolution_of_repeated_pixels()
    {
        using var scope = NewDisposeScope();
        var x = ComputeDevice.Cpu.From<float>([.. Enumerable.Range(0, 24).Select(i => MathF.Sin(i))], 1, 2, 3, 4);
        var weight = ComputeDevice.Cpu.From<float>([.. Enumerable.Range(0, 54).Select(i => MathF.Cos(i))], 2, 3, 3, 3);
        var found = Layers
            .ResizeAndConvolve(new Dictionary<string, Tensor> { ["up.weight"] = weight }, "up", x, new(6, 8))
            .Complete();
        var repeated = x.repeat_interleave(2, dim: 2).repeat_interleave(2, dim: 3);
        var expected = nn.functional.conv2d(repeated, weight.transpose(0, 1).flip(2, 3), null, [1, 1], [1, 1]);
        Assert.Equal(expected.shape, found.shape);
        Assert.All(ComputeDevice.Read<float>(expected).Zip(ComputeDevice.Read<float>(found)), pair =>
            Assert.Equal(pair.First / 2, pair.Second, 1e-5)
        );
    }

    [Fact]
    public void The_augmentation_of_a_rectangle_shifts_and_cuts_each_axis_by_its_own_length()
    {
        using var scope = NewDisposeScope();
        var drawn = new DiscriminatorAugmentation(seed: 1).Draw(real: true, 0, 0, samples: 200, new(8, 32));
        Assert.Equal((7, 28, 4 * 16), (Sums(drawn[3]).Min(), Sums(drawn[4]).Min(), (8 * 32) - Sums(drawn[5]).Min()));

        static float[] Sums(Tensor matrices) => ComputeDevice.Read<float>(matrices.sum([1, 2, 3]));
    }

    [Fact]
    public void A_grid_covers_all_pixels_if_its_cells_dont_divide_the_sides()
    {
        using var scope = NewDisposeScope();
        var maps = ComputeDevice.Cpu.From<float>(
            [.. Enumerable.Range(0, 4 * 7).Select(i => (float)(i % 7))],
            1,
            1,
            4,
            7
        );
        Assert.Equal([1.5f, 2.5f, 3.5f, 4.5f], ComputeDevice.Read<float>(Layers.PoolToGrid(maps, cells: 4))[..4]);
    }

    [Fact]
    public void Each_label_of_a_map_gets_its_own_colour()
    {
        const int labels = ModelConfig.MaxChannels;
        float[] map = [.. Enumerable.Range(0, labels * labels).Select(i => i / labels == i % labels ? 1f : -1f)];
        var levels = SampleGrid.ToVisible(map, labels, colours: 3).Select(SampleGrid.Level).Chunk(labels).ToList();
        Assert.Equal(labels, levels[0].Zip(levels[1], levels[2]).Distinct().Count());
        Assert.Equal([-1f, -1, -1], SampleGrid.ToVisible([-1, -1, -1, -1], channels: 4, colours: 3));
    }

    [Fact]
    public void The_picture_of_a_data_set_shows_inputs_with_other_channels()
    {
        using var picture = SKBitmap.Decode(DatasetPicture.EncodePng(new WavePairs(5, 1, new(2, 1024)), seed: 0));
        Assert.Equal(((2 * 20) + 2, 256 * 8), (picture.Height, picture.Width / 256 * 256));
    }

    /// <summary>Trains a trial, and checks the metrics of its only checkpoint.</summary>
    private static (string Hash, SKSizeI Picture) Measure(TrainingConfig config, Dataset data, int workers)
    {
        using var folder = new TrainingFolder { Data = data };
        folder.Run(config, workers);
        var metrics = Assert.Single(folder.Written).Metrics;
        Assert.Contains(MetricNames.ImageDistance, metrics.Keys);
        Assert.All(metrics, metric => Assert.True(double.IsFinite(metric.Value), metric.Key));
        return (folder.StateHash, SKBitmap.DecodeBounds(Assert.Single(Directory.GetFiles(folder.Samples))).Size);
    }
}
