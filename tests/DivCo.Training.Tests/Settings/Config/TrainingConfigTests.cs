using DivCo.Api.V1;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Training.Tests.Settings;

public sealed class TrainingConfigTests
{
    [Fact]
    public void A_class_conditional_trial_has_nothing_of_other_tasks()
    {
        var config = Parse("{}");
        Assert.Equal([new ObjectiveTerm("divco", 1)], config.Terms);
        Assert.Equal(
            (Norm.Batch, EncoderHead.Projection, Reduction.Mean),
            (config.Model.Norm, config.EncoderHead, config.ContrastiveReduction)
        );
        Assert.Equal(
            (AdversarialForm.Bce, LearningRateSchedule.Constant),
            (config.Adversarial, config.Optimizer.Schedule)
        );
        Assert.Null(config.Paired);
        Assert.Null(config.Unpaired);
    }

    [Fact]
    public void A_folder_is_read_with_the_patterns_of_the_trial()
    {
        var config = Parse(
            """{"task": "paired", "dataset": {"name": "image-folder", "path": "x", "input": "a/*", "target": "b/*"} }"""
        );
        Assert.Equal(new(Input: "a/*", Target: "b/*"), config.Dataset.Patterns);
    }

    [Fact]
    public void A_paired_trial_is_read_with_all_of_its_fields()
    {
        var config = Parse(
            """
            {"task": "paired", "encoder": "vae", "lambdaL1": 7, "lambdaKl": 0.02, "lambdaMs": 0.3, "lambdaZ": 0.4, "extraCode": true, "featureNorm": false,
             "contrastiveReduction": "sum", "adversarial": "hinge", "optimizer": {"schedule": "linear", "decayFrom": 5}, "steps": 10}
            """
        );
        Assert.Equal(
            new PairedConfig
            {
                Encoder = PairedEncoder.Vae,
                LambdaL1 = 7,
                LambdaKl = 0.02,
            },
            config.Paired
        );
        Assert.Equal(
            [new ObjectiveTerm("divco", 0.3), new("mode_seeking", 0.3), new("latent_regression", 0.4)],
            config.Terms
        );
        Assert.Equal((true, false), (config.ExtraCode, config.FeatureNorm));
        Assert.Equal(
            (Reduction.Sum, AdversarialForm.Hinge, Norm.None),
            (config.ContrastiveReduction, config.Adversarial, config.Model.Norm)
        );
        Assert.Equal(new LearningRateSchedule(DecayCurve.Linear, 5, 10), config.Optimizer.Schedule);
        Assert.Null(config.Unpaired);
    }

    [Fact]
    public void Pix2pix_reads_no_divergence_and_no_latent()
    {
        var config = Parse("""{"task": "paired", "diversity_loss": "none", "model": {"architecture": "pix2pix"} }""");
        Assert.Equal(
            (NetworkArchitecture.Pix2Pix, PairedEncoder.Generator, 10.0, 0.0),
            (config.Model.Architecture, config.Paired!.Encoder, config.Paired.LambdaL1, config.Paired.LambdaKl)
        );
        Assert.Equal((0, 0, 1), (config.Model.LatentDim, config.Negatives, config.NegativeShards));
    }

    [Fact]
    public void An_unpaired_trial_is_read_with_all_of_its_fields()
    {
        var config = Parse(
            """
            {"task": "unpaired", "diversity_loss": "latent_regression", "lambdaContra": 2, "encoder": "attribute", "contentUpdates": 5, "lambdaL1": 7, "lambdaKl": 0.02}
            """
        );
        Assert.Equal(
            new UnpairedConfig
            {
                Reconstruction = Reconstruction.CrossCycle,
                Encoder = UnpairedEncoder.Attribute,
                ContentUpdates = 5,
                LambdaL1 = 7,
                LambdaKl = 0.02,
            },
            config.Unpaired
        );
        Assert.Equal([new ObjectiveTerm("divco", 2), new("latent_regression", 10)], config.Terms);
        Assert.Equal(AdversarialForm.Lsgan, config.Adversarial);
        Assert.Null(config.Paired);
    }

    [Fact]
    public void A_cycle_reads_nothing_of_attributes_and_contents()
    {
        var config = Parse("""{"task": "unpaired", "reconstruction": "cycle"}""");
        Assert.Equal(
            new UnpairedConfig
            {
                Reconstruction = Reconstruction.Cycle,
                Encoder = UnpairedEncoder.Content,
                ContentUpdates = 0,
                LambdaL1 = 10,
                LambdaKl = 0,
            },
            config.Unpaired
        );
    }

    /// <summary>Setting a term's weight adds the term to any objective, if the networks support the term.</summary>
    [Theory]
    [InlineData("class_conditional")]
    [InlineData("paired")]
    [InlineData("unpaired")]
    public void Weights_add_their_terms_to_every_task_and_objective(string task)
    {
        foreach (var objective in (string[])["divco", "mode_seeking", "latent_regression"])
        {
            var config = Parse(
                $$"""{"task": "{{task}}", "diversity_loss": "{{objective}}", "lambdaContra": 0.1, "lambdaMs": 0.2, "lambdaZ": 0.3, "negatives": 6, "radius": 0.2}"""
            );
            Assert.Equal(
                [new ObjectiveTerm("divco", 0.1), new("mode_seeking", 0.2), new("latent_regression", 0.3)],
                config.Terms
            );
            Assert.Equal((6, 0.2), (config.Negatives, config.Radius));
        }
    }

    [Theory]
    [InlineData("diversity_loss")]
    [InlineData("adversarial")]
    [InlineData("reconstruction")]
    public void Names_that_only_a_later_release_knows_are_refused(string field)
    {
        var trial = Complete("""{"task": "unpaired"}""");
        TrialSpec.Descriptor.FindFieldByName(field).Accessor.SetValue(trial, "magic");
        var refusal = Assert.Throws<TrainingConfigException>(() => TrainingConfig.Parse(trial));
        Assert.Contains($"trial.{field}: this release doesn't know 'magic'", refusal.Message, StringComparison.Ordinal);
    }

    /// <summary>If the rules allowed a name that the enum lacks, the sweep would be accepted, but its trials would fail on the workers.</summary>
    [Fact]
    public void Every_name_that_the_rules_allow_can_be_parsed()
    {
        foreach (var task in (string[])["class_conditional", "paired", "unpaired"])
        {
            foreach (var field in TrialFields.All)
            {
                foreach (var name in field.Rule is FieldRule.Names names ? names.Members : [])
                {
                    var trial = ParameterPath.With(
                        new TrialSpec { Task = task },
                        [new(field.Path, Value.ForString(name))]
                    );
                    var spec = ResolvedSpec.Of(new SweepSpec { Name = "x", Trial = trial }).Complete;
                    if (SweepSpecRules.Check(ResolvedSpec.Of(spec)).Count == 0)
                    {
                        TrainingConfig.Parse(spec.Trial);
                    }
                }
            }
        }

        Assert.Equal(ActivationMemory.AllShards, Choice.Parse<ActivationMemory>(SweepSpecRules.AllShards));
        Assert.Equal(ActivationMemory.OneShard, Choice.Parse<ActivationMemory>(SweepSpecRules.OneShard));
    }

    private static TrainingConfig Parse(string trial) => TrainingConfig.Parse(Complete(trial));

    private static TrialSpec Complete(string trial)
    {
        var spec = ResolvedSpec
            .Of(new SweepSpec { Name = "x", Trial = JsonParser.Default.Parse<TrialSpec>(trial) })
            .Complete;
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(spec)));
        return spec.Trial;
    }
}
