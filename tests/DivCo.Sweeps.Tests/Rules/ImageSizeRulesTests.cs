using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Sweeps.Tests.Rules;

public sealed class ImageSizeRulesTests
{
    [Theory]
    [InlineData("class_conditional", """ "image_size": 28""")]
    [InlineData("class_conditional", """ "image_size": [9, 1023], "channels": 256""")]
    [InlineData("paired", """ "image_size": [360, 640], "input_channels": 35""")]
    [InlineData("unpaired", """ "image_size": [360, 640]""")]
    [InlineData("unpaired", """ "image_size": 1024, "channels": 32""")]
    public void Sizes_that_the_networks_take_are_allowed(string task, string model) =>
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(Spec(task, model))));

    [Theory]
    [InlineData("class_conditional", """ "image_size": 7""", "trial.model.image_size", "7", "use 8")]
    [InlineData("paired", """ "image_size": [23, 64]""", "trial.model.image_size", "[23, 64]", "[24, 64]")]
    [InlineData("unpaired", """ "image_size": [270, 480]""", "trial.model.image_size", "[268, 480]", "[272, 480]")]
    [InlineData("paired", """ "image_size": [720, 1280]""", "trial.model.image_size", "[720, 1280]", "1024")]
    [InlineData("paired", """ "image_size": [32.5, 64]""", "trial.model.image_size", "[32.5, 64]")]
    [InlineData("paired", """ "image_size": [64]""", "trial.model.image_size", "[height, width]")]
    [InlineData("paired", """ "image_size": 1024, "channels": 33""", "trial.model.image_size", "33", "32 channels")]
    [InlineData("paired", """ "channels": 257""", "trial.model.channels", "256")]
    [InlineData("unpaired", """ "input_channels": 1""", "trial.model.input_channels", "paired", "model.channels")]
    [InlineData(
        "paired",
        """ "input_channels": 1, "architecture": "pix2pix" """,
        "trial.encoder",
        "1",
        "3",
        "bicycle_gan"
    )]
    public void Other_sizes_are_refused_with_the_nearest_ones(string task, string model, params string[] expected) =>
        Assert.Mentions($"{Assert.Single(SweepSpecRules.Check(ResolvedSpec.Of(Spec(task, model))))}", expected);

    [Theory]
    [InlineData("[32, 50, 64]", "50", "48", "52")]
    [InlineData("[32, [32, 64]]", "values[1]", "trial.model.image_size")]
    public void Every_searched_size_is_checked(string values, params string[] expected)
    {
        var spec = Spec("unpaired", "");
        spec.Parameters["model.image_size"] = ParameterSpec.Parser.ParseJson($$"""{"values": {{values}}}""");
        Assert.Mentions(
            $"{Assert.Single(SweepSpecRules.Check(ResolvedSpec.Of(spec)))}",
            ["parameters.model.image_size", .. expected]
        );
    }

    [Fact]
    public void A_rectangle_is_loaded_an_eighth_larger_and_is_part_of_the_hash_and_the_file()
    {
        var complete = ResolvedSpec.Of(Spec("paired", """ "image_size": [360, 640]""")).Complete;
        Assert.Equal(new ImageSize(405, 720), ImageSize.Of(complete.Trial.Dataset.LoadSize));
        Assert.Mentions(TrialHash.CanonicalText(complete.Trial), "model.image_size=[360,640]");
        Assert.Mentions(SweepDocument.Write(complete), "image_size: [360, 640]");
    }

    private static SweepSpec Spec(string task, string model) =>
        SweepSpec.Parser.ParseJson(
            $$"""{"name": "a", "trial": {"task": "{{task}}", "dataset": {"name": "image-folder", "path": "a"}, "model": { {{model}} } } }"""
        );
}
