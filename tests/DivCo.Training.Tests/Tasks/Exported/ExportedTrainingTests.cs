using DivCo.Training.Checkpoints;
using DivCo.Training.Config;
using DivCo.Training.Steps;
using DivCo.Training.Tasks.Alternating;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Tests.Tasks.Paired;
using DivCo.Training.Torch;

namespace DivCo.Training.Tests.Tasks.Exported;

/// <summary>Trials with users' own networks, exported from PyTorch.</summary>
public sealed class ExportedTrainingTests
{
    // These networks use batch norm, spectral norm, attention and upsampling.
    private static readonly TrainingConfig _config = With(
        "generator.pt2",
        "discriminator.pt2",
        TestTrials.Config(4, 2) with
        {
            Steps = 3,
        }
    );

    [Fact]
    [Trait("speed", "long")]
    public void A_generator_of_PyTorch_trains_to_the_bits_of_the_same_one_in_CSharp()
    {
        var ours = TestTrials.Config(4, 2, Norm.Instance) with { Steps = 20 };
        var theirs = With("dcgan-generator.pt2", "dcgan-discriminator.pt2", ours);
        theirs = theirs with { Model = theirs.Model with { Discriminator = null } };
        Assert.Equal(Train(theirs, workers: 2), Train(ours, workers: 2, BeginningOf(theirs)));
    }

    // The two discriminators differ only in the last bits of their results, because
    // the first layer of the built-in one adds the label planes in a different order.
    [Fact]
    public void A_discriminator_of_PyTorch_has_the_losses_of_the_same_one_in_CSharp()
    {
        var ours = TestTrials.Config(4, 2, Norm.Instance) with { Steps = 2 };
        var theirs = With("dcgan-generator.pt2", "dcgan-discriminator.pt2", ours);
        var expected = Losses(theirs, _ => { });
        Assert.All(Losses(ours, BeginningOf(theirs)), loss => Assert.Equal(expected[loss.Key], loss.Value, 1e-4));

        static IReadOnlyDictionary<string, double> Losses(TrainingConfig config, Action<BuiltInReplica> begin)
        {
            IReadOnlyDictionary<string, double> losses = new Dictionary<string, double>();
            Train(config, workers: 1, begin, end: replica => losses = replica.RecentReports[^1].Metrics);
            return losses.Where(loss => loss.Key.StartsWith("loss", StringComparison.Ordinal)).ToDictionary();
        }
    }

    [Fact]
    [Trait("speed", "slow")]
    public void The_state_is_bitwise_the_same_for_any_number_of_workers_and_either_memory()
    {
        var alone = Train(_config, workers: 1);
        Assert.All((int[])[2, 3, 5], workers => Assert.Equal(alone, Train(_config, workers)));
        Assert.Equal(alone, Train(_config, workers: 3, memory: ActivationMemory.OneShard));
    }

    [Fact]
    [Trait("speed", "long")]
    public void Workers_that_are_killed_and_others_that_join_change_nothing()
    {
        using var trial = new ElasticTrial(_config with { BatchSize = 4, Negatives = 2, CheckpointEvery = 100 });
        for (var seed = 0; seed < 10; seed++)
        {
            new ElasticSchedule(trial, seed).Run();
        }
    }

    // These networks have images as conditions, a patch discriminator, spectral and batch norm, and a loss for the distance to the target.
    [Fact]
    [Trait("speed", "slow")]
    public void Networks_that_translate_images_train_to_the_same_bits_for_any_number_of_workers()
    {
        var config = Translating(PairedTrials.Config(2, 2));
        var alone = Train(config, workers: 1);
        Assert.All((int[])[2, 3], workers => Assert.Equal(alone, Train(config, workers)));
        Assert.Equal(alone, Train(config, workers: 2, memory: ActivationMemory.OneShard));
        Assert.NotEqual(alone, Train(config with { Paired = config.Paired! with { LambdaL1 = 0 } }, workers: 2));
    }

    [Fact]
    [Trait("speed", "slow")]
    public void An_encoder_decides_what_the_contrastive_term_compares_and_is_never_trained()
    {
        var config = _config with { Model = _config.Model with { Encoder = ExportedNetworks.PathOf("encoder.pt2") } };
        var alone = Train(config, workers: 1);
        Assert.Equal(alone, Train(config, workers: 3));

        var trained = Weights(config)
            .Where(tensor => tensor.Name.StartsWith("encoder.", StringComparison.Ordinal))
            .ToList();
        var given = ExportedArchive.Read(config.Model.Encoder!).Tensors;
        Assert.Equal(8, trained.Count);
        Assert.All(trained, tensor =>
            Assert.Equal(given[tensor.Name["encoder.".Length..]].ToFloats().ToArray(), tensor.Values.ToArray())
        );
    }

    [Fact]
    public void Freezing_an_encoder_changes_no_weight()
    {
        using var folder = new TemporaryFolder();
        var frozen = ExportedNetworks.Freeze("encoder.pt2", folder);
        Assert.Null(NetworkCheck.Run(frozen));
        NetworkCheck.RequireInputGradient(frozen);
        Assert.Equal(TrainWith(ExportedNetworks.PathOf("encoder.pt2")), TrainWith(frozen));

        float[] TrainWith(string encoder) =>
            [
                .. Weights(_config with { Model = _config.Model with { Encoder = encoder } })
                    .OrderBy(tensor => tensor.Name, StringComparer.Ordinal)
                    .SelectMany(tensor => tensor.Values.ToArray()),
            ];
    }

    [Theory]
    [InlineData("aten.detach.")]
    [InlineData("aten.round.")]
    public void An_encoder_that_cuts_the_gradient_is_refused(string cut)
    {
        using var folder = new TemporaryFolder();
        using var changed = ExportedNetworks.With("encoder.pt2", "aten.relu.", cut);
        File.WriteAllBytes(folder.File("encoder.pt2"), changed.ToArray());
        var config = _config with { Model = _config.Model with { Encoder = folder.File("encoder.pt2") } };
        var error = Assert.Throws<TrainingConfigException>(() => TrialNetworkCheck.Run(config, dataRoot: null));
        Assert.Mentions(error.Message, "trial.model.encoder", "no gradient reaches its input");
    }

    [Fact]
    public void A_frozen_generator_is_refused()
    {
        using var folder = new TemporaryFolder();
        var model = _config.Model with { Generator = ExportedNetworks.Freeze("generator.pt2", folder) };
        var error = Assert.Throws<TrainingConfigException>(() => Weights(_config with { Model = model }));
        Assert.Mentions(error.Message, "trial.model.generator", "requires_grad_()");
    }

    [Fact]
    public void Weights_that_are_drawn_anew_differ_by_seed_and_have_the_spread_of_the_files()
    {
        var unmoved = _config with { Steps = 1, Optimizer = _config.Optimizer with { LearningRate = 1e-12 } };
        var drawn = unmoved with { Model = unmoved.Model with { AreDrawn = true } };
        var file = Layer(unmoved);
        var one = Layer(drawn);
        var same = Layer(drawn);
        var other = Layer(drawn with { Seed = 2 });
        Assert.Equal(one, same);
        Assert.NotEqual(file, one);
        Assert.NotEqual(one, other);
        Assert.InRange(one.Average(weight => weight * weight) / file.Average(weight => weight * weight), 0.9, 1.1);

        static float[] Layer(TrainingConfig config) =>
            Weights(config).Single(tensor => tensor.Name == "generator.net.0.weight").Values.ToArray();
    }

    [Fact]
    [Trait("speed", "slow")]
    public void A_training_goes_on_from_a_checkpoint_to_the_same_bits()
    {
        using var whole = new TrainingFolder();
        _ = whole.Run(_config with { CheckpointEvery = 2 }, workers: 2);
        using var resumed = new TrainingFolder();
        _ = resumed.Run(_config with { Steps = 2 }, workers: 1);
        _ = resumed.Run(_config, workers: 3, resumeFrom: resumed.Written[^1].Name);
        Assert.Equal(whole.StateHash, resumed.StateHash);
    }

    [Theory]
    [InlineData("generator.pt2", "four-rows.pt2", "trial.model.discriminator: four-rows.pt2", "4 rows")]
    [InlineData(
        "discriminator.pt2",
        "discriminator.pt2",
        "trial.model.generator: discriminator.pt2",
        "[rows, 1, 32, 32]",
        "latents [rows, 10]",
        "labels [rows, 4]"
    )]
    [InlineData(
        "generator.pt2",
        "generator.pt2",
        "trial.model.discriminator: generator.pt2",
        "[rows, 10]",
        "images [rows, 1, 32, 32]"
    )]
    [InlineData("absent.pt2", "generator.pt2", "trial.model.generator: absent.pt2", "Could not find file")]
    public void A_network_that_does_not_fit_is_refused_with_its_field(
        string generator,
        string discriminator,
        params string[] values
    )
    {
        using var folder = new TrainingFolder();
        var refusal = Assert.Throws<TrainingConfigException>(() =>
            folder.Replica(With(generator, discriminator, _config))
        );
        Assert.Mentions(refusal.Message, values);
    }

    // ProfilesFunctions affects the whole process, so run this test alone.
    [Fact(Explicit = true)]
    public void If_libtorch_recompiled_functions_the_number_of_workers_would_change_the_weights()
    {
        TorchRuntime.ProfilesFunctions = true;
        Assert.NotEqual(Train(_config, workers: 1), Train(_config, workers: 3));
    }

    internal static TrainingConfig Translating(TrainingConfig config) =>
        With(
            "translator.pt2",
            "patches.pt2",
            config with
            {
                Steps = 3,
                EncoderHead = EncoderHead.None,
                Model = config.Model with { LatentDim = 3 },
            }
        );

    private static TrainingConfig With(string generator, string discriminator, TrainingConfig config) =>
        config with
        {
            Model = config.Model with
            {
                Generator = ExportedNetworks.PathOf(generator),
                Discriminator = ExportedNetworks.PathOf(discriminator),
            },
        };

    /// <summary>Returns an action that gives a replica the initial weights of another trial, whose tensors must have the same names.</summary>
    private static Action<BuiltInReplica> BeginningOf(TrainingConfig config)
    {
        using var folder = new TrainingFolder();
        using var beginning = folder.Replica(config);
        using var state = new MemoryStream();
        beginning.Write(state);
        var bytes = state.ToArray();
        var sha256 = beginning.Sha256();
        return replica =>
        {
            Assert.NotEqual(sha256, replica.Sha256());
            replica.Receive(new MemoryStream(bytes), bytes.Length, 0, sha256, default);
        };
    }

    private static IReadOnlyList<TensorRecord> Weights(TrainingConfig config)
    {
        using var folder = new TrainingFolder();
        folder.Run(config, workers: 1);
        return folder.Checkpoints.Load(folder.Written[^1].Path, TrainingFolder.TrialHash).Weights;
    }

    internal static string Train(
        TrainingConfig config,
        int workers,
        Action<BuiltInReplica>? begin = null,
        ActivationMemory memory = ActivationMemory.AllShards,
        Action<BuiltInReplica>? end = null
    )
    {
        using var folder = new TrainingFolder { Data = config.Paired is null ? TestTrials.Modes : PairedTrials.Waves };
        return Assert.Single(
            Ranks
                .Run(workers, communicator =>
                {
                    using var replica = folder.Replica(config);
                    begin?.Invoke(replica);
                    TrainingLoop.Run(folder.Rank(replica, communicator) with { ActivationMemory = memory }, default);
                    end?.Invoke(replica);
                    return replica.Sha256();
                })
                .Distinct()
        );
    }
}
