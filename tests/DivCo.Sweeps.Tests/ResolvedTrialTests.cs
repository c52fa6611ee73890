using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Tests;

/// <summary>Tests of defaults that depend on the parameters that the search draws.</summary>
public sealed class ResolvedTrialTests
{
    private static readonly string[] _contrastive =
    [
        "contrastive_reduction",
        "encoder_head",
        "feature_norm",
        "model.feature_dim",
        "negatives",
        "radius",
        "shards.negatives",
        "tau",
    ];

    [Theory]
    [InlineData("none", null, null, null)]
    [InlineData("divco", 1.0, null, null)]
    [InlineData("mode_seeking", null, 1.0, null)]
    [InlineData("latent_regression", null, null, 0.5)]
    public void A_drawn_objective_gives_what_the_same_objective_gives_where_it_is_fixed(
        string objective,
        double? contra,
        double? ms,
        double? z
    )
    {
        var searched = ResolvedSpec
            .Of(
                Specs.Of(
                    """
                    {"name": "s", "seed": 3, "method": "grid", "parameters": {"diversity_loss": {"values": ["none", "mode_seeking", "latent_regression", "divco"]}, "seed": {"values": [1, 2]}}}
                    """
                )
            )
            .Complete;
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(searched)));
        Assert.Equal(8, searched.Limits.MaxTrials);
        Assert.All(_contrastive, path => Assert.Null(ParameterPath.Get(searched.Trial, path)));

        var trial = Resolve(searched, ("diversity_loss", Value.ForString(objective)), ("seed", Value.ForNumber(2)));
        var alone = ResolvedSpec
            .Of(Specs.Of($$"""{"name": "s", "trial": {"diversity_loss": "{{objective}}", "seed": 2} }"""))
            .Complete.Trial;
        Assert.Equal(alone, trial);
        Assert.Equal(
            (contra, ms, z),
            (
                trial.HasLambdaContra ? trial.LambdaContra : null,
                trial.HasLambdaMs ? trial.LambdaMs : null,
                trial.HasLambdaZ ? trial.LambdaZ : null
            )
        );
        Assert.All(_contrastive, path =>
            Assert.Equal(objective == "divco", ParameterPath.Get(trial, path) is not null)
        );
    }

    [Fact]
    public void What_is_set_for_some_objectives_is_left_out_of_the_trials_of_others()
    {
        var spec = ResolvedSpec
            .Of(
                Specs.Of(
                    """
                    {"name": "s", "parameters": {"diversity_loss": {"values": ["none", "divco"]}, "lambda_contra": {"values": [0.5, 2]}}, "trial": {"negatives": 4, "tau": 0.3}}
                    """
                )
            )
            .Complete;
        var divco = Resolve(spec, ("diversity_loss", Value.ForString("divco")), ("lambda_contra", Value.ForNumber(2)));
        Assert.Equal((2.0, 4, 0.3, 0.001), (divco.LambdaContra, divco.Negatives, divco.Tau, divco.Radius));
        var none = Resolve(spec, ("diversity_loss", Value.ForString("none")), ("lambda_contra", Value.ForNumber(2)));
        Assert.False(none.HasLambdaContra || none.HasNegatives || none.HasTau || none.HasRadius);
    }

    [Fact]
    public void Every_objective_has_an_extra_code_unless_it_is_turned_off_or_there_are_no_latents()
    {
        var spec = ResolvedSpec
            .Of(
                Specs.Of(
                    """
                    {"name": "s", "parameters": {"model.latent_dim": {"values": [0, 8]}}, "trial": {"task": "paired", "diversity_loss": "none", "model": {"architecture": "pix2pix"}}}
                    """
                )
            )
            .Complete;
        Assert.False(Resolve(spec, ("model.latent_dim", Value.ForNumber(0))).ExtraCode);
        Assert.True(Resolve(spec, ("model.latent_dim", Value.ForNumber(8))).ExtraCode);

        spec.Trial.ExtraCode = false;
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(spec)));
        Assert.False(Resolve(spec, ("model.latent_dim", Value.ForNumber(8))).ExtraCode);
    }

    [Fact]
    public void A_weight_adds_its_term_and_the_settings_of_the_term()
    {
        var trial = ResolvedSpec
            .Of(Specs.Of("""{"name": "c", "trial": {"diversity_loss": "mode_seeking", "lambdaContra": 0.1}}"""))
            .Complete.Trial;
        Assert.Equal((1.0, 0.1, 10, false), (trial.LambdaMs, trial.LambdaContra, trial.Negatives, trial.HasLambdaZ));
    }

    private static TrialSpec Resolve(SweepSpec spec, params (string Path, Value Value)[] drawn) =>
        SweepDefaults.Resolve(spec, drawn.Select(one => KeyValuePair.Create(one.Path, one.Value)));
}
