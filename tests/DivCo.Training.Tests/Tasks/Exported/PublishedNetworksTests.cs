using DivCo.Training.Config;
using DivCo.Training.Export;
using DivCo.Training.Steps;
using DivCo.Training.Tasks.Alternating;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Tests.Tasks.Paired;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Tasks.Exported;

/// <summary>Conditional GANs with widely used architectures. <c>Networks/published.py</c> exported them without changes.</summary>
public sealed class PublishedNetworksTests
{
    public static TheoryData<string> All => ["unet", "resnet", "shuffle", "pooled", "maps"];

    [Theory]
    [MemberData(nameof(All))]
    public void They_pass_the_check_and_fit_their_trial(string name)
    {
        var config = Config(name);
        Assert.Null(NetworkCheck.Run(config.Model.Generator!));
        Assert.Null(NetworkCheck.Run(config.Model.Discriminator!));

        Assert.Empty(TrialNetworkCheck.Run(config with { Dataset = DataOf(config) }, dataRoot: null));
    }

    [Theory]
    [MemberData(nameof(All))]
    public void Images_are_those_of_PyTorch_in_evaluation(string name)
    {
        TorchRuntime.Initialise();
        var model = Config(name).Model;
        var condition = name == "unet" ? new long[] { 1, 32, 32 } : [4];
        var generator = new ExportedGenerator(model.Generator!, model, condition, ComputeDevice.Cpu);
        using var scope = NewDisposeScope();
        using var parameters = InitialWeights.Create(generator.Parameters, 0, ComputeDevice.Cpu);
        using var buffers =
            generator.Statistics.Length == 0 ? null : InitialWeights.Create(generator.Statistics, 0, ComputeDevice.Cpu);
        var latents = Line(4, 10);
        var conditions = name == "unet" ? Line(4, 1, 32, 32) : eye(4);
        var images = generator.Forward(
            parameters.Constants,
            new CallBuffers(buffers, Result: null),
            latents,
            conditions
        );
        var expected = ExportedNetworks.Floats($"published-{name}.images");
        Assert.Equal(expected.Length, images.NumberOfElements);
        Assert.All(expected.Zip(ComputeDevice.Read<float>(images)), pair =>
            Assert.Equal(pair.First, pair.Second, 1e-5f)
        );
    }

    [Theory]
    [MemberData(nameof(All))]
    [Trait("speed", "long")]
    public void They_train_to_the_same_bits_for_any_number_of_workers(string name)
    {
        var config = Config(name);
        var alone = ExportedTrainingTests.Train(config, workers: 1);
        Assert.Equal(alone, ExportedTrainingTests.Train(config, workers: 3));
        Assert.Equal(alone, ExportedTrainingTests.Train(config, workers: 2, memory: ActivationMemory.OneShard));
    }

    // This discriminator has no buffers, so training and evaluation differ only by its dropout masks.
    [Fact]
    public void Dropout_decides_the_weights()
    {
        var file = Path.GetTempFileName();
        try
        {
            using (var changed = File.Create(file))
            {
                ExportedNetworks
                    .With("published-shuffle-discriminator.pt2", "{\"as_float\": 0.4}", "{\"as_float\": 0.0}")
                    .CopyTo(changed);
            }

            var config = Config("shuffle");
            var without = config with { Model = config.Model with { Discriminator = file } };
            Assert.NotEqual(
                ExportedTrainingTests.Train(config, workers: 1),
                ExportedTrainingTests.Train(without, workers: 1)
            );
        }
        finally
        {
            File.Delete(file);
        }
    }

    [Fact]
    public void Batch_norm_behind_a_linear_layer_is_refused_where_calls_have_one_row()
    {
        var config = Config("shuffle") with { Terms = [], BatchSize = 2, DataShards = 2, NegativeShards = 1 };
        config = config with { Dataset = DataOf(config) };
        var refusal = Assert.Throws<TrainingConfigException>(() => TrialNetworkCheck.Run(config, dataRoot: null));
        Assert.Mentions(refusal.Message, "batch norm");
        Assert.Mentions(refusal.Message, "batch_size", "shards.data");
        Assert.Empty(TrialNetworkCheck.Run(config with { BatchSize = 4 }, dataRoot: null));
    }

    [Fact]
    public void Networks_that_do_not_fit_the_trial_are_all_named_at_once()
    {
        var config = Config("shuffle");
        var model = config.Model with { LatentDim = 11, ImageSize = 64 };
        var refusal = Assert.Throws<TrainingConfigException>(() =>
            TrialNetworkCheck.Run(config with { Dataset = DataOf(config), Model = model }, dataRoot: null)
        );
        var lines = refusal.Message.Split('\n');
        Assert.Contains(lines, line =>
            line.StartsWith("trial.model.generator: ", StringComparison.Ordinal)
            && line.Contains("it takes latents", StringComparison.Ordinal)
        );
        Assert.Contains(lines, line =>
            line.StartsWith("trial.model.generator: ", StringComparison.Ordinal)
            && line.Contains("it returns images", StringComparison.Ordinal)
        );
        Assert.Contains(lines, line => line.StartsWith("trial.model.discriminator: ", StringComparison.Ordinal));
    }

    // A discriminator that ends in squeeze() also removes the batch dimension
    // if the batch has only one row. The result must still have that dimension.
    [Fact]
    public void One_row_is_still_a_row()
    {
        TorchRuntime.Initialise();
        using var file = ExportedNetworks.With(
            "published-pooled-discriminator.pt2",
            "torch.ops.aten.squeeze.dim\", \"inputs\": [{\"name\": \"self\", \"arg\": {\"as_tensor\": {\"name\": \"linear\"}}, \"kind\": 1}, {\"name\": \"dim\", \"arg\": {\"as_int\": 1}, \"kind\": 1}]",
            "torch.ops.aten.squeeze.default\", \"inputs\": [{\"name\": \"self\", \"arg\": {\"as_tensor\": {\"name\": \"linear\"}}, \"kind\": 1}]"
        );
        var network = ExportedNetworks.Open(file);
        using var scope = NewDisposeScope();
        using var parameters = InitialWeights.Create(network.Parameters, 0, ComputeDevice.Cpu);
        var outputs = network.Call(parameters.Constants, default, Line(1, 1, 32, 32), eye(4).narrow(0, 0, 1));
        Assert.Equal([1], outputs[0].shape);
    }

    /// <summary>Without latents, all images of one input are equal.</summary>
    [Fact]
    public void Images_are_generated_without_latents()
    {
        using var folder = new TrainingFolder { Data = PairedTrials.Waves };
        var config = Config("unet") with { Steps = 1 };
        folder.Run(config, workers: 1);
        var name = TrainingFolder.TrialHash;
        var path = folder.Written[^1].Path;
        using var model = new TrainedModel(
            config,
            PairedTrials.Waves,
            folder.Checkpoints.Load(path, name),
            path,
            ComputeDevice.Cpu
        );
        var generator = new ImageGenerator(model, seed: 7);
        var images = generator.Generate(3, count: 2, generator.RandomLatents(3, 2));
        Assert.Equal(2 * 1024, images.Length);
        Assert.Equal(images[..1024], images[1024..]);
    }

    private static Tensor Line(params long[] shape) =>
        linspace(-1, 1, shape.Aggregate(1L, (all, size) => all * size)).view(shape);

    private static DatasetConfig DataOf(TrainingConfig config) =>
        new() { Name = config.Paired is null ? "modes" : "fills", Flip = false };

    private static TrainingConfig Config(string name)
    {
        var config =
            name == "unet"
                ? PairedTrials.Config(2) with
                {
                    Terms = [],
                    EncoderHead = EncoderHead.None,
                }
                : TestTrials.Config(2, 2) with
                {
                    Negatives = 2,
                };
        return config with
        {
            Steps = 2,
            Model = config.Model with
            {
                LatentDim = name == "unet" ? 0 : 10,
                Generator = ExportedNetworks.PathOf($"published-{name}-generator.pt2"),
                Discriminator = ExportedNetworks.PathOf($"published-{name}-discriminator.pt2"),
            },
        };
    }
}
