using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using DivCo.TestNetworks;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan.OwnNetworks;

/// <summary>Tests that users' modules get the guarantees of the built-in networks.</summary>
[Collection(nameof(OwnTrials))]
public sealed class OwnTrainingTests
{
    private const string Decay = """ "optimizer": {"lr": 0.01, "weight_decay": 0.1, "ema_decay": 0.5} """;

    private const string OwnTerms = """
        "model": {"losses": "Penalties"}, "losses": {"g_path_length": {"every": 2}}, "batch_size": 4, "shards": {"data": 2, "negatives": 2}, "contrast_every": 2
        """;

    [Theory]
    [InlineData("Painter", "Critic", OwnTerms)]
    [InlineData("Skips", "Patches", """ "arguments": {"dropout": 0.5} """)]
    [InlineData("Unusual", "Spectral", Decay)]
    [InlineData("Faulty", "Patient", """ "arguments": {"fault": "nothing"}, "shards": {"data": 2, "negatives": 2} """)]
    public void A_trial_has_one_hash_on_any_number_of_workers_and_after_a_restart(
        string generator,
        string discriminator,
        string fields
    ) => AssertOneHash(OwnTrials.Config(generator, discriminator, fields), measuresAlone: true);

    [Theory]
    [InlineData("Painter", "Judge", "")]
    [InlineData("Painter", "Judge", """ "scheme": "joined" """)]
    [InlineData("Painter", "Critic", OwnTerms + """, "augment": true, "r1": 1, "discriminator_updates": 2 """)]
    [InlineData("Painter", null, "")]
    [InlineData(null, "Spectral", """ "r1": 10, "discriminator_updates": 2 """)]
    [InlineData("Skips", null, "")]
    [InlineData(null, "Patches", "")]
    [InlineData("Painter", "Judge", """ "diversity_loss": "latent_regression", "negatives": null """)]
    [InlineData("Skips", "Patches", """ "shards": {"negatives": 2}, "contrast_every": 4 """)]
    [Trait("speed", "long")]
    public void It_also_has_beside_a_built_in_network_and_with_other_losses(
        string? generator,
        string? discriminator,
        string fields
    ) => AssertOneHash(OwnTrials.Config(generator, discriminator, fields), measuresAlone: false);

    [Theory]
    [InlineData("Painter", "Judge")]
    [InlineData("Skips", "Patches")]
    [Trait("speed", "long")]
    public void Garbage_collections_change_no_bit(string generator, string discriminator)
    {
        var config = OwnTrials.Config(generator, discriminator, """ "checkpoint": {"every": 4} """);
        var expected = Train(config, workers: 1);
        using var collections = new ForcedCollections(generation: 0);
        Assert.Equal(expected, Train(config, workers: 2, isMeasured: true));
    }

    [Fact]
    public void Training_changes_the_parameters_and_buffers_that_TorchSharp_would_change()
    {
        var config = OwnTrials.Config("Unusual", "Spectral", Decay);
        using var scope = NewDisposeScope();
        using var folder = new TrainingFolder();
        folder.Run(config, workers: 1);
        var (early, late) = (Load(folder.Written[0]), Load(folder.Written[1]));
        string[] constant = ["frozen.weight", "mask", "order", "unused.bias", "unused.weight"];
        Assert.Equal(constant, late.Keys.Where(name => late[name].Equals(early[name])).Order(StringComparer.Ordinal));
        Assert.Equal(4, late["norm.num_batches_tracked"].item<long>());
        Assert.Equal(late["shared.weight"], late["tied.weight"]);

        Dictionary<string, Tensor> Load(WrittenCheckpoint written)
        {
            using var export = new TemporaryFolder();
            ModelExport.Write(config, written.Path, written.Manifest, export);
            new Spectral(classes: TestTrials.Modes.Conditions, channels: 1, imageSize: 32).load(
                Path.Combine(export, "discriminator.dat")
            );
            var generator = new Unusual("", latent_dim: 4, TestTrials.Modes.Conditions, channels: 1, 32, 32);
            return generator.load(Path.Combine(export, "generator.dat")).state_dict();
        }
    }

    [Fact]
    public void The_exported_module_draws_the_images_of_the_trial()
    {
        var config = OwnTrials.Config("Painter", "Judge", """ "optimizer": {"lr": 0.01, "ema_decay": 0} """);
        using var scope = NewDisposeScope();
        using var folder = new TrainingFolder();
        using var export = new TemporaryFolder();
        folder.Run(config, workers: 1);
        var last = folder.Written[^1];
        ModelExport.Write(config, last.Path, last.Manifest, export);
        var generator = new Painter(latentDim: 4, TestTrials.Modes.Conditions, channels: 1);
        generator.load(Path.Combine(export, "generator.dat")).eval();

        var snapshot = folder.Checkpoints.Load(last.Path, TrainingFolder.TrialHash);
        using var model = new TrainedModel(config, TestTrials.Modes, snapshot, last.Path, ComputeDevice.Cpu);
        float[] latents = [0.5f, -1, 2, 0];
        var expected = new ImageGenerator(model, seed: 0).Generate(condition: 3, latents);
        Assert.Equal(expected, generator.call(tensor(latents).unsqueeze(0), tensor([3L])).data<float>());
    }

    private static string Train(
        TrainingConfig config,
        int workers,
        ActivationMemory memory = ActivationMemory.AllShards,
        bool isMeasured = false
    )
    {
        using var folder = new TrainingFolder { Data = OwnTrials.DataOf(config), IsMeasured = isMeasured };
        folder.Run(config, workers, memory: memory);
        Assert.Empty(folder.Skips);
        return folder.StateHash;
    }

    /// <param name="measuresAlone">True to make samples on a single worker too. It makes them in the background, while the modules train.</param>
    private static void AssertOneHash(TrainingConfig config, bool measuresAlone)
    {
        using var folder = new TrainingFolder { Data = OwnTrials.DataOf(config), IsMeasured = measuresAlone };
        folder.Run(config, workers: 1);
        var expected = folder.StateHash;
        Assert.Equal(expected, Train(config, workers: 2, ActivationMemory.OneShard));
        Assert.Equal(expected, Train(config, workers: 3, isMeasured: true));
        Assert.NotEqual(expected, Train(config with { Seed = 8 }, workers: 1));

        Directory.Delete(folder.Written[^1].Path, recursive: true);
        folder.Run(config, workers: 2, resumeFrom: folder.Written[0].Name);
        Assert.Equal(expected, folder.StateHash);
    }
}
