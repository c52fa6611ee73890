using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Sampling;
using DivCo.Tasks.Torch;
using DivCo.TestNetworks;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan.OwnNetworks;

/// <summary>Tests that divco draws what the user's program will draw.</summary>
[Collection(nameof(OwnTrials))]
public sealed class DrawingTests
{
    private const int Pixels = 32 * 32;

    [Theory]
    [InlineData(StepScheme.WholeBatches, 3)]
    [InlineData(StepScheme.Joined, 1)]
    public void Each_image_of_a_new_sweep_has_its_own_noise_from_the_seed_and_its_number(StepScheme scheme, int kinds)
    {
        var config = OwnTrials.Config(
            "Secretive",
            "Spectral",
            """ "arguments": {"secret": "dropout"}, "steps": 1 """
        ) with
        {
            Scheme = scheme,
        };
        using var folder = new TrainingFolder();
        using var model = Train(config, folder);
        Assert.Equal(kinds, new[] { Draw(seed: 0, number: 0), Draw(0, 1), Draw(1, 0), Draw(0, 0) }.Distinct().Count());

        // Metrics come from a sampler, in calls of several images.
        var row = DataRow.ForClass(TestTrials.Modes, label: 0);
        var sampler = new BuiltInSampler(model);
        var masks = Enumerable
            .Range(0, 3)
            .Select(number =>
                sampler
                    .Sample([new(row, Condition: 0, number)], new(Seed: 0, [DataRow.Image]))
                    .Single()
                    .Tensors[0]
                    .Values
            );
        Assert.Equal(kinds, masks.Select(Mask).Distinct().Count());

        string Draw(ulong seed, int number) =>
            Mask(new ImageGenerator(model, seed).Generate(0, 1, [1, 1, 1, 1], input: null, number));

        static string Mask(float[] image) => string.Concat(image[..Pixels].Select(value => value == 0 ? 'x' : '.'));
    }

    [Fact]
    public void In_training_mode_each_image_has_its_own_statistics_and_the_export_says_so()
    {
        var config = OwnTrials.Config("Painter", "Judge", """ "model": {"draw_mode": "train"}, "steps": 1 """);
        using var scope = NewDisposeScope();
        using var folder = new TrainingFolder();
        using var export = new TemporaryFolder();
        using var model = Train(config, folder);
        ModelExport.Write(config, folder.Written[^1].Path, folder.Written[^1].Manifest, export);
        Assert.Mentions(File.ReadAllText(Path.Combine(export, "README.md")), "generator.train()", "torch.randn(1, 4)");
        Assert.Contains("\"draw_mode\": \"train\"", File.ReadAllText(Path.Combine(export, "model.json")));

        var generator = new Painter(latentDim: 4, TestTrials.Modes.Conditions, channels: 1);
        generator.load(Path.Combine(export, "generator.dat"));
        float[] latents = [0.5f, -1, 2, 0, 1, 1, -1, 0];
        var drawn = new ImageGenerator(model, seed: 0).Generate(condition: 3, latents);
        Assert.Equal(drawn[Pixels..], generator.call(tensor(latents[4..]).unsqueeze(0), tensor([3L])).data<float>());
    }

    private static TrainedModel Train(TrainingConfig config, TrainingFolder folder)
    {
        folder.Run(config, workers: 1);
        var path = folder.Written[^1].Path;
        return new(
            config,
            TestTrials.Modes,
            folder.Checkpoints.Load(path, TrainingFolder.TrialHash),
            path,
            ComputeDevice.Cpu
        );
    }
}
