using DivCo.Api.V1;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;

namespace DivCo.Training.Tests.Gan.OwnNetworks;

/// <summary>Tests the messages for users' mistakes, and the arguments that reach a constructor.</summary>
[Collection(nameof(OwnTrials))]
public sealed class NetworkRefusalTests
{
    [Theory]
    [InlineData("Paintre", "", "has a class Paintre", "Painter")]
    [InlineData("Unconditional", "", "derives from Module<Tensor, Tensor>", "from latents and conditions to images")]
    [InlineData("Faulty", "", "no value for the parameter fault", "set trial.arguments.fault")]
    [InlineData("Faulty", """ "fault": "typo" """, "expects one of Nothing, ThrowsInConstructor", "typo")]
    [InlineData("Painter", """ "width": 2.5 """, "expects a value of type Int64", "2.5")]
    [InlineData("Painter", """ "depth": 2 """, "trial.arguments.depth: no constructor", "width")]
    public void A_class_or_an_argument_that_does_not_fit_is_refused_before_any_code_runs(
        string generator,
        string arguments,
        params string[] parts
    )
    {
        var error = Assert.Throws<TrainingConfigException>(() => Config(generator, arguments));
        Assert.Mentions(error.Message, parts);
    }

    [Theory]
    [InlineData("throws_in_constructor", "InvalidOperationException in its constructor: no such layer", "Faulty..ctor")]
    [InlineData("throws_in_forward", "for latents Float32 [2, 4] and labels Int64 [2]", "Faulty.cs:line")]
    [InlineData("wrong_shape", "returns Float32 [2, 1024]", "expected images Float32 [2, 1, 32, 32]")]
    [InlineData("sigmoid", "end it with Tanh")]
    [InlineData("detached", "remove detach()")]
    [InlineData("not_registered", "call RegisterComponents()")]
    [InlineData("layer_in_list", "in a ModuleList")]
    [InlineData("system_random", "generator.layer.bias", "System.Random")]
    [InlineData("counts_calls", "keep its state in persistent buffers")]
    [InlineData("assigns_buffer", "state_dict()", "copy_")]
    [InlineData("changes_parameter", "changes its parameter generator.layer.bias")]
    [InlineData("clips_parameter", "changes its parameter generator.layer.weight")]
    [InlineData("returns_float64", "returns Float64 [2, 1, 32, 32]", "expected images Float32")]
    [InlineData("float64", "generator.layer.weight", "use Float32")]
    public void A_module_that_would_train_wrongly_is_refused(string fault, params string[] parts)
    {
        var error = Assert.Throws<TrainingConfigException>(() => Probe(Config("Faulty", $"\"fault\": \"{fault}\"")));
        Assert.Mentions(error.Message, ["trial.model.generator: Faulty ", .. parts]);
    }

    [Theory]
    [InlineData("Painter", "")]
    [InlineData("Faulty", """ "fault": "MixesRows" """)]
    public void Joined_calls_refuse_shards_of_negatives_if_a_module_mixes_examples(string generator, string arguments)
    {
        var config = Config(generator, arguments) with { Scheme = StepScheme.Joined };
        Probe(config);
        var error = Assert.Throws<TrainingConfigException>(() => Probe(config with { NegativeShards = 2 }));
        Assert.Mentions(error.Message, "shards.negatives", "whole_batches");
    }

    [Fact]
    public void Arguments_of_any_type_reach_the_constructor()
    {
        var config = Config(
            "Unusual",
            """ "sizes": [2, 3], "noise": 0, "generator.bias": false, "bend": "soft_plus", "title": "mine" """
        );
        Assert.Equal(
            ["generator", 4, 10, 1, 32, 32, (int[])[2, 3], 0.0, false, "SoftPlus", "mine"],
            Recipe(config).Arguments.Create(device: null).Select(value => value is Enum ? $"{value}" : value)
        );
    }

    [Fact]
    public void A_range_of_fractions_is_only_refused_for_a_whole_parameter()
    {
        Search("dropout", "uniform");
        Search("width", "int_uniform");
        var error = Assert.Throws<TrainingConfigException>(() => Search("width", "uniform"));
        Assert.Mentions(error.Message, "arguments.width", "draws fractions", "int_uniform");

        static void Search(string argument, string distribution)
        {
            var spec = OwnTrials.Spec("Skips", "Patches");
            spec.Parameters[$"arguments.{argument}"] = new ParameterSpec
            {
                Distribution = distribution,
                Min = 0,
                Max = 1,
            };
            NetworkCheck.Resolve(ResolvedSpec.Of(spec));
        }
    }

    [Fact]
    public void Another_build_is_refused()
    {
        var error = Assert.Throws<TrainingConfigException>(() =>
            OwnTrials.Config(
                "Painter",
                "Judge",
                $$""" "model": {"assembly": "DivCo.TestNetworks@sha256:{{new string('0', 64)}}"} """
            )
        );
        Assert.Mentions(error.Message, "trial.model.assembly", "restore the earlier build");
    }

    private static TrainingConfig Config(string generator, string arguments) =>
        OwnTrials.Config(generator, "Spectral", $$""" "arguments": { {{arguments}} } """);

    private static ModuleRecipe Recipe(TrainingConfig config) =>
        new(NetworkClass.Open(config.Model, NetworkRole.Generator), config, Condition: [10]);

    private static void Probe(TrainingConfig config) => ModuleProbe.Run(Recipe(config));
}
