using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Tests;

public sealed class ParameterPathTests
{
    [Fact]
    public void Values_are_set_at_their_paths_in_a_copy()
    {
        var trial = new TrialSpec();
        var drawn = ParameterPath.With(
            trial,
            new Dictionary<string, Value>
            {
                ["model.width"] = Value.ForNumber(16),
                ["optimizer.lr"] = Value.ForNumber(0.5),
                ["seed"] = Value.ForNumber(9007199254740992),
                ["model.norm"] = Value.ForString("none"),
                ["feature_norm"] = Value.ForBool(false),
            }
        );

        Assert.Equal(new TrialSpec(), trial);
        Assert.Equal(
            new TrialSpec
            {
                Model = new ModelSpec { Width = 16, Norm = "none" },
                Optimizer = new OptimizerSpec { Lr = 0.5 },
                Seed = 9007199254740992,
                FeatureNorm = false,
            },
            drawn
        );
    }

    [Theory]
    [InlineData("model")]
    [InlineData("model.")]
    [InlineData("model.width.x")]
    [InlineData("Tau")]
    public void A_path_that_names_no_value_is_refused(string path) =>
        Assert.Contains(
            path,
            Assert
                .Throws<ArgumentException>(() => ParameterPath.With(new TrialSpec(), [new(path, Value.ForNumber(1))]))
                .Message
        );

    [Theory]
    [InlineData(1.5)]
    [InlineData(3e9)]
    [InlineData(double.NaN)]
    public void A_value_of_another_type_is_refused(double number) =>
        Assert.Throws<ArgumentException>(() =>
            ParameterPath.With(new TrialSpec(), [new("model.width", Value.ForNumber(number))])
        );

    [Theory]
    [InlineData("taw", "tau")]
    [InlineData("lamda_contra", "lambda_contra")]
    [InlineData("batchsize", "batch_size")]
    [InlineData("width", "model.width")]
    [InlineData("stpes", "steps")]
    [InlineData("stepss", "steps")]
    [InlineData("negativs", "negatives")]
    [InlineData("batchSize", "batch_size")]
    [InlineData("optimiser.lr", "optimizer.lr")]
    [InlineData("lambda_contrastive", "lambda_contra")]
    [InlineData("\u00A0\u00A0r1", "r1")]
    [InlineData("lambda_vgg", null)]
    [InlineData("lambda_ssim", null)]
    [InlineData("lambda_mse", null)]
    [InlineData("lambda_l2", null)]
    [InlineData("lambda_gp", null)]
    [InlineData("lambda_A", null)]
    [InlineData("lambda_content", null)]
    [InlineData("lambda", null)]
    [InlineData("r2", null)]
    [InlineData("clip", null)]
    [InlineData("beta", null)]
    [InlineData("steps_per_epoch", null)]
    [InlineData("generator_updates", null)]
    [InlineData("evry", null)] // checkpoint.every or evaluation.every
    [InlineData("zzz", null)]
    [InlineData("", null)]
    public void The_nearest_key_is_what_was_probably_meant(string key, string? nearest) =>
        Assert.Equal(nearest, NearestKey.Find(key, ParameterPath.All));
}
