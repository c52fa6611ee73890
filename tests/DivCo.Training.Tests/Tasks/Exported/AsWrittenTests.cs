using DivCo.Training.Config;
using DivCo.Training.Tasks.Alternating;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Tasks.Exported;

/// <summary>Tests that a network trains as its author wrote it, or that a message says why not. <c>Networks/written.py</c> has the networks.</summary>
public sealed class AsWrittenTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    [Theory]
    [InlineData(1)]
    [InlineData(4)]
    public void A_generator_without_labels_gets_all_latents_and_nothing_else(int classes)
    {
        using var scope = NewDisposeScope();
        var generator = new ExportedGenerator(PathOf("generator"), Config().Model, [classes], ComputeDevice.Cpu);
        using var parameters = InitialWeights.Create(generator.Parameters, 0, ComputeDevice.Cpu);
        var latents = linspace(-1, 1, 20).view(2, 10);
        var images = generator.Forward(parameters.Constants, default, latents, ones(2, classes));

        var weight = parameters.Constants["generator.first.weight"];
        var bias = parameters.Constants["generator.first.bias"];
        var corners = Layers.Add(latents.matmul(weight[.., 0, 0, 0]), bias).tanh();
        Assert.Equal(ComputeDevice.Read<float>(corners), ComputeDevice.Read<float>(images[.., 0, 0, 0]), (one, other) =>
            MathF.Abs(one - other) < 1e-6f
        );
    }

    [Fact]
    public void The_label_of_a_single_class_never_takes_the_place_of_a_latent()
    {
        const string Field = "trial.model.generator";
        var model = Config().Model with { LatentDim = 9 };
        var network = new ExportedGenerator(PathOf("generator"), model, [1], ComputeDevice.Cpu).Network;
        var refusal = Assert.Throws<TrainingConfigException>(() => network.CheckLabels(Field, areAttributes: false));
        Assert.Mentions(refusal.Message, Field, "[rows, 10, 1, 1]", "9", "model.latent_dim: 10");

        // A single attribute varies, so a network may take it with the latents.
        network.CheckLabels(Field, areAttributes: true);
    }

    [Fact]
    public void Another_number_of_latents_is_refused_with_the_right_one()
    {
        var config = Config();
        Assert.Mentions(Refuse(config with { Model = config.Model with { LatentDim = 100 } }), "latent_dim: 10", "6");
    }

    [Fact]
    public void A_warning_says_that_the_generator_ignores_the_classes()
    {
        var config = Config();
        Assert.DoesNotContain("discriminator", FindWarning(config, "only latents"), StringComparison.Ordinal);
        var withLabels = config with { Model = config.Model with { Discriminator = null } };
        Assert.Mentions(FindWarning(withLabels, "only latents"), "written-generator.pt2", "4", "discriminator");
    }

    [Theory]
    [InlineData("sigmoid", 0)]
    [InlineData("sigmoid_", 1)]
    public void With_bce_a_last_sigmoid_trains_the_weights_of_the_same_network_without_it(string sigmoid, double r1)
    {
        var expected = ExportedTrainingTests.Train(Config() with { R1 = r1 }, workers: 1);
        var config = Config(ReplaceSigmoid(sigmoid)) with { R1 = r1 };
        Assert.Equal(expected, ExportedTrainingTests.Train(config, workers: 2));
    }

    [Theory]
    [InlineData(AdversarialForm.Bce)]
    [InlineData(AdversarialForm.Lsgan)]
    public void Only_least_squares_gets_the_probabilities(AdversarialForm form)
    {
        using var scope = NewDisposeScope();
        var logits = Judge("logits").Logits;
        var judged = Judge("sigmoid");
        Assert.True(judged.Logits.allclose(form == AdversarialForm.Bce ? logits : logits.sigmoid()));

        Judgement Judge(string name)
        {
            var config = Config() with { Adversarial = form };
            var discriminator = new ExportedDiscriminator(PathOf(name), config, [4], ComputeDevice.Cpu);
            using var parameters = InitialWeights.Create(discriminator.Parameters, 0, ComputeDevice.Cpu);
            var images = linspace(-1, 1, 4096).view(4, 1, 32, 32);
            return discriminator.Forward(parameters.Constants, default, images, eye(4)).ForRows(rows => rows);
        }
    }

    [Theory]
    [InlineData("sigmoid", AdversarialForm.Hinge)]
    [InlineData("averaged", AdversarialForm.Bce)]
    public void Other_probabilities_are_refused_with_their_line(string name, AdversarialForm form) =>
        Assert.Mentions(
            Refuse(Config(PathOf(name)) with { Adversarial = form }),
            $"written-{name}.pt2",
            "written.py",
            "self.end(",
            $"adversarial: {form.ToString().ToLowerInvariant()}",
            "remove"
        );

    [Fact]
    public void A_hard_sigmoid_is_refused_but_a_gate_is_not()
    {
        Assert.Mentions(Refuse(Config(ReplaceSigmoid("hardsigmoid"))), "remove", "hardsigmoid");
        _ = TrialNetworkCheck.Run(Config(PathOf("gated")) with { Adversarial = AdversarialForm.Hinge }, dataRoot: null);
    }

    [Fact]
    public void The_weights_that_are_named_are_those_that_a_training_leaves_unchanged()
    {
        var config = Config(PathOf("sigmoid"), generator: "idle");
        config = config with { Optimizer = config.Optimizer with { WeightDecay = 0 } };
        Assert.Mentions(
            FindWarning(config, "idle.pt2 has weights"),
            ": blocked, codes.weight, rounded, unused.weight."
        );
        Assert.Mentions(FindWarning(config, "sigmoid.pt2 has weights"), ": head.weight.");

        Dictionary<string, float[]> before = [];
        Dictionary<string, float[]> after = [];
        ExportedTrainingTests.Train(config, workers: 1, start => before = Read(start), end: last => after = Read(last));
        string[] unchanged =
        [
            "discriminator.head.weight",
            "generator.blocked",
            "generator.codes.weight",
            "generator.frozen",
            "generator.rounded",
            "generator.unused.weight",
        ];
        Assert.Equal(unchanged, before.Keys.Where(name => before[name].SequenceEqual(after[name])).Order());

        static Dictionary<string, float[]> Read(BuiltInReplica replica) =>
            replica
                .State.Weights.SelectMany(weights => weights.Tensors.Constants)
                .ToDictionary(tensor => tensor.Key, tensor => ComputeDevice.Read<float>(tensor.Value));
    }

    public void Dispose() => _folder.Dispose();

    private static string PathOf(string name) => ExportedNetworks.PathOf($"written-{name}.pt2");

    private static string Refuse(TrainingConfig config) =>
        Assert.Throws<TrainingConfigException>(() => TrialNetworkCheck.Run(config, dataRoot: null)).Message;

    private static string FindWarning(TrainingConfig config, string words) =>
        Assert.Single(TrialNetworkCheck.Run(config, dataRoot: null), one =>
            one.Contains(words, StringComparison.Ordinal)
        );

    private static TrainingConfig Config(string? discriminator = null, string generator = "generator")
    {
        var config = TestTrials.Config(2);
        var model = config.Model with
        {
            LatentDim = 10,
            Generator = PathOf(generator),
            Discriminator = discriminator ?? PathOf("logits"),
        };
        return config with
        {
            Model = model,
            Terms = [],
            EncoderHead = EncoderHead.None,
            Adversarial = AdversarialForm.Bce,
            Steps = 2,
        };
    }

    /// <summary>Returns the path of a discriminator that has another operator in place of its sigmoid.</summary>
    private string ReplaceSigmoid(string name)
    {
        var path = Path.Combine(_folder, $"{name}.pt2");
        using var changed = ExportedNetworks.With("written-sigmoid.pt2", "aten.sigmoid.", $"aten.{name}.");
        File.WriteAllBytes(path, changed.ToArray());
        return path;
    }
}
