using DivCo.Protocol.V1;
using DivCo.Training.Rules;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Protocol.Tests.Rules;

/// <summary>The fields of the user's own losses and metrics, whose paths have names that the user chooses.</summary>
public sealed class LossRulesTests
{
    private static readonly SweepSpec _spec = Specs.Of(
        """
        {"name": "n", "metric": {"name": "psnr", "goal": "maximize"},
         "parameters": {"losses.vgg.weight": {"values": [1, 10]}, "losses.edge.file": {"values": ["b.pt2"]}, "tau": {"values": [1]}},
         "trial": {"losses": {"vgg": {"file": "a.pt2"}}, "metrics": {"psnr": {"file": "c.pt2"}}}}
        """
    );

    [Fact]
    public void Their_files_are_found_and_replaced_like_networks()
    {
        Assert.Empty(SweepSpecRules.Check(_spec));
        var found = NetworkFields.ValuesIn(NetworkFields.ReplaceValues(_spec, file => $"/{file}")).ToList();
        Assert.Equal(
            [
                ("parameters.losses.edge.file.values[0]", "/b.pt2"),
                ("trial.losses.vgg.file", "/a.pt2"),
                ("trial.metrics.psnr.file", "/c.pt2"),
            ],
            found
        );
        Assert.All(found, file => Assert.True(NetworkFields.Contains(file.Field)));
        Assert.False(NetworkFields.Contains("trial.losses.vgg.weight"));
    }

    [Fact]
    public void A_searched_weight_reaches_the_trial_and_its_hash()
    {
        var complete = SweepDefaults.Apply(_spec);
        Assert.Equal(10, Resolve(10).Losses["vgg"].Weight);
        Assert.Contains("\nlosses.vgg.weight=10\n", TrialHash.CanonicalText(Resolve(10)), StringComparison.Ordinal);
        Assert.Equal(TrialHash.Of(SweepDefaults.Resolve(complete, [])), TrialHash.Of(Resolve(1)));

        TrialSpec Resolve(double weight) =>
            SweepDefaults.Resolve(complete, [new("losses.vgg.weight", Value.ForNumber(weight))]);
    }

    [Theory]
    [InlineData("""{"losses": {"vgg": {"weight": 2}}}""", "trial.losses.vgg")]
    [InlineData("""{"losses": {"vgg": {"file": "a", "weight": 1000001}}}""", "trial.losses.vgg.weight")]
    [InlineData("""{"losses": {"a.b": {"file": "a"}}}""", "trial.losses.a.b")]
    [InlineData("""{"losses": {"": {"file": "a"}}}""", "trial.losses.")]
    [InlineData("""{"losses": {"adv": {"file": "a"}}}""", "trial.losses.adv")]
    [InlineData("""{"losses": {"class_d": {"file": "a"}}}""", "trial.losses.class_d")]
    [InlineData("""{"metrics": {"diversity": {"file": "a"}}}""", "trial.metrics.diversity")]
    [InlineData("""{"metrics": {"loss_x": {"file": "a"}}}""", "trial.metrics.loss_x")]
    [InlineData("""{"task": "unpaired", "losses": {"vgg": {"file": "a"}}}""", "trial.losses")]
    [InlineData("""{"task": "paired", "adversarial": "wasserstein"}""", "trial.adversarial")]
    public void A_mistake_is_reported_at_its_field(string trial, string field) =>
        Assert.Equal(
            field,
            Assert.Single(SweepSpecRules.Check(Specs.Of($$"""{"name": "n", "trial": {{trial}} }"""))).Field
        );

    [Fact]
    public void An_own_metric_has_no_default_goal()
    {
        var spec = _spec.Clone();
        spec.Metric.ClearGoal();
        Assert.Equal("metric.goal", Assert.Single(SweepSpecRules.Check(SweepDefaults.Apply(spec))).Field);
        spec.Metric.Name = "loss_vgg";
        Assert.Empty(SweepSpecRules.Check(spec));
    }

    [Theory]
    [InlineData(ParameterPath.MaxNames, 0)]
    [InlineData(ParameterPath.MaxNames + 1, 1)]
    [InlineData(1000, 1)]
    public void The_number_of_losses_is_limited(int count, int errors)
    {
        var losses = Enumerable.Range(0, count).ToDictionary(i => $"a{i}", _ => new LossesSpec { File = "a.pt2" });
        Assert.Equal(
            errors,
            SweepSpecRules
                .Check(
                    new()
                    {
                        Name = "n",
                        Trial = new() { Losses = { losses } },
                    }
                )
                .Count
        );
    }

    [Theory]
    [InlineData("""{"adversarial": "wasserstein"}""", 10)]
    [InlineData("""{"adversarial": "wasserstein", "gradient_penalty": 0}""", 0)]
    [InlineData("""{"adversarial": "hinge"}""", 0)]
    public void The_Wasserstein_loss_comes_with_its_penalty(string trial, double weight) =>
        Assert.Equal(
            weight,
            SweepDefaults.Resolve(SweepDefaults.Apply(Specs.Of($$"""{"trial": {{trial}} }""")), []).GradientPenalty
        );
}
