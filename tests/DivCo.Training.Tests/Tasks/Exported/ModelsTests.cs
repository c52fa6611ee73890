using DivCo.Protocol;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Tests.Data;
using DivCo.Training.Tests.Tasks.Paired;

namespace DivCo.Training.Tests.Tasks.Exported;

/// <summary>Tests that the networks of the Python module <c>divco.models</c> can be exported, and learn.</summary>
[Trait("speed", "long")]
public sealed class ModelsTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    [Fact]
    public void Both_GANs_learn_and_their_weights_do_not_depend_on_the_workers()
    {
        Python.Require("torch");
        Python.Run(
            _folder,
            """
            import torch
            from divco import models

            torch.manual_seed(0)
            models.save_residual_gan("classes", classes=10, channels=1, width=4, latent_dim=10)
            models.save_modulated_unet("pairs", channels=1, width=4, latent_dim=4)

            size, labels = (18, 22), torch.eye(2)   # some levels have odd sides
            images = models.ResidualGenerator(2, size, channels=3, width=2, latent_dim=5)(torch.randn(2, 5), labels)
            assert models.ProjectionDiscriminator(2, size, width=2)(images, labels)[0].shape == (2,)
            assert models.ModulatedUNet(size, channels=1, width=2)(images, torch.randn(2, 8)).shape == (2, 1, *size)
            """
        );

        // The images of modes are nearly all black, and there the residual generator turns black for good.
        var clothes = DatasetCatalog.Open("fashion-mnist", Split.Train, 32, 1, DataRoot.OfFashionMnist());
        var classes = TestTrials.Config(2) with
        {
            Dataset = new DatasetConfig { Name = "fashion-mnist", Flip = false },
            Adversarial = AdversarialForm.Hinge,
        };
        Check("classes", classes, clothes);
        Check("pairs", PairedTrials.Config(2), PairedTrials.Waves);
    }

    private void Check(string name, TrainingConfig config, Dataset data)
    {
        config = config with
        {
            Model = config.Model with
            {
                Generator = Path.Combine(_folder, name, "generator.pt2"),
                Discriminator = Path.Combine(_folder, name, "discriminator.pt2"),
            },
            Optimizer = config.Optimizer with { LearningRate = 2e-3 },
            ContrastEvery = 8,
            CheckpointEvery = 100,
        };
        using TrainingFolder alone = new() { Data = data },
            together = new() { Data = data };
        alone.Run(config with { Steps = 2 }, workers: 1);
        together.Run(config with { Steps = 2 }, workers: 2);
        Assert.Equal(alone.StateHash, together.StateHash);

        using var longer = new TrainingFolder { Data = data };
        longer.Run(config with { Steps = 100 }, workers: 1);
        var before = Distance(alone);
        var after = Distance(longer);
        TestContext.Current.TestOutputHelper!.WriteLine($"{name}: {before} -> {after}");
        Assert.InRange(after, double.MinValue, 0.75 * before);

        static double Distance(TrainingFolder folder) => folder.Written[^1].Metrics[MetricNames.ImageDistance];
    }
}
