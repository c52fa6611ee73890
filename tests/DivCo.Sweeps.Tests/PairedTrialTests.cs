using DivCo.Sweeps.Settings;

namespace DivCo.Sweeps.Tests;

public sealed class PairedTrialTests
{
    [Fact]
    public void The_task_alone_becomes_a_trial_with_the_published_settings()
    {
        var complete = ResolvedSpec.Of(Specs.Of("""{"name": "p", "trial": {"task": "paired"}}""")).Complete;
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(complete)));
        Assert.Equal(complete, ResolvedSpec.Of(complete).Complete);
        var trial = complete.Trial;
        Assert.Equal(
            ("edges-to-fashion", "bicycle_gan", 64, 8, 1),
            (trial.Dataset.Name, trial.Model.Architecture, trial.Model.Width, trial.Model.LatentDim, trial.BatchSize)
        );
        Assert.Equal(
            (2e-4, 0.5, 0.999, 0.0),
            (trial.Optimizer.Lr, trial.Optimizer.Beta1, trial.Optimizer.Beta2, trial.Optimizer.WeightDecay)
        );
        Assert.Equal(("vae", 10.0, 0.01, "lsgan"), (trial.Encoder, trial.LambdaL1, trial.LambdaKl, trial.Adversarial));
        Assert.Equal(
            (10, 0.01, 0.1, 0.3, true),
            (trial.Negatives, trial.Radius, trial.Tau, trial.LambdaContra, trial.ExtraCode)
        );
        Assert.False(
            trial.HasEncoderHead || trial.Model.HasNorm || trial.Model.HasFeatureDim || trial.HasReconstruction
        );
    }

    [Theory]
    [InlineData("mode_seeking", false, 0.01, null)]
    [InlineData("latent_regression", false, null, 0.5)]
    [InlineData("none", false, null, null)]
    [InlineData("divco", true, null, null)]
    public void An_objective_has_its_own_weight_and_only_the_contrastive_one_an_encoder(
        string objective,
        bool encoder,
        double? ms,
        double? z
    )
    {
        var complete = ResolvedSpec
            .Of(Specs.Of($$"""{"name": "p", "trial": {"task": "paired", "diversity_loss": "{{objective}}"} }"""))
            .Complete;
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(complete)));
        var trial = complete.Trial;
        Assert.Equal(
            (encoder, ms, z),
            (trial.HasEncoder, trial.HasLambdaMs ? trial.LambdaMs : null, trial.HasLambdaZ ? trial.LambdaZ : null)
        );
    }

    [Theory]
    [InlineData("none", 0)]
    [InlineData("divco", 8)]
    public void Pix2pix_has_no_encoder_and_is_deterministic_unless_a_term_needs_the_latents(
        string objective,
        int latentDim
    )
    {
        var complete = ResolvedSpec
            .Of(
                Specs.Of(
                    $$"""{"name": "p", "trial": {"task": "paired", "diversity_loss": "{{objective}}", "model": {"architecture": "pix2pix"} } }"""
                )
            )
            .Complete;
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(complete)));
        Assert.Equal(
            (latentDim, false, true),
            (complete.Trial.Model.LatentDim, complete.Trial.HasLambdaKl, complete.Trial.HasLambdaL1)
        );
        Assert.Equal(objective == "divco" ? "generator" : "", complete.Trial.Encoder);
    }

    [Theory]
    [InlineData("class_conditional", "none", false)]
    [InlineData("paired", "none", true)]
    [InlineData("paired", "divco", false)]
    public void Only_pix2pix_may_have_no_latents_if_no_term_needs_them(string task, string objective, bool isAllowed)
    {
        var found = SweepSpecRules.Check(
            ResolvedSpec.Of(
                Specs.Of(
                    $$"""{"name": "p", "trial": {"task": "{{task}}", "diversity_loss": "{{objective}}", "model": {"architecture": "pix2pix", "latentDim": 0} } }"""
                )
            )
        );
        Assert.Equal(isAllowed, found.All(violation => violation.Field != "trial.model.latent_dim"));
    }

    [Theory]
    [InlineData("""{"task": "paired", "encoderHead": "none"}""", "trial.encoder_head")]
    [InlineData("""{"task": "paired", "model": {"norm": "instance"}}""", "trial.model.norm")]
    [InlineData("""{"task": "paired", "diversity_loss": "none", "encoder": "vae"}""", "trial.encoder")]
    [InlineData("""{"task": "paired", "encoder": "content"}""", "trial.encoder")]
    [InlineData("""{"task": "unpaired", "encoder": "generator"}""", "trial.encoder")]
    [InlineData("""{"task": "paired", "model": {"architecture": "pix2pix"}, "encoder": "vae"}""", "trial.encoder")]
    [InlineData(
        """{"task": "paired", "model": {"architecture": "pix2pix"}, "diversity_loss": "latent_regression"}""",
        "trial.model.architecture"
    )]
    [InlineData(
        """{"task": "paired", "model": {"architecture": "pix2pix"}, "lambdaZ": 1}""",
        "trial.model.architecture"
    )]
    [InlineData("""{"task": "paired", "model": {"architecture": "pix2pix"}, "lambdaKl": 1}""", "trial.lambda_kl")]
    [InlineData("""{"task": "paired", "model": {"architecture": "unet"}}""", "trial.model.architecture")]
    [InlineData("""{"task": "paired", "model": {"latentDim": 0}}""", "trial.model.latent_dim")]
    [InlineData("""{"model": {"latentDim": 0}}""", "trial.model.latent_dim")]
    [InlineData("""{"task": "paired", "reconstruction": "cycle"}""", "trial.reconstruction")]
    [InlineData("""{"task": "paired", "dataset": {"name": "fashion-mnist"}}""", "trial.dataset.name")]
    [InlineData("""{"model": {"architecture": "pix2pix"}}""", "trial.model.architecture")]
    [InlineData("""{"lambdaKl": 1}""", "trial.lambda_kl")]
    public void A_field_without_a_use_is_refused_by_name(string trial, string field) =>
        Assert.Contains(
            SweepSpecRules.Check(ResolvedSpec.Of(Specs.Of($$"""{"name": "p", "trial": {{trial}}}"""))),
            violation => violation.Field == field
        );
}
