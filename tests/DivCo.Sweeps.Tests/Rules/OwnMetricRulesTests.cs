using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Tests.Rules;

/// <summary>The fields of the user's own metrics, whose paths have names that the user chooses.</summary>
public sealed class OwnMetricRulesTests
{
    private static readonly SweepSpec _spec = Specs.Of(
        """
        {"name": "n", "goal": [{"name": "psnr", "direction": "maximize"}],
         "parameters": {"metrics.edge": {"values": ["b.py:M"]}, "tau": {"values": [1]}},
         "trial": {"metrics": {"psnr": "c.py:M"}}}
        """
    );

    [Fact]
    public void Their_modules_are_found_and_replaced()
    {
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(_spec)));
        var found = UploadFields.ValuesIn(UploadFields.ReplaceValues(_spec, file => $"/{file}")).ToList();
        Assert.Equal([("parameters.metrics.edge.values[0]", "/b.py:M"), ("trial.metrics.psnr", "/c.py:M")], found);
        Assert.All(found, file => Assert.True(UploadFields.Contains(file.Field)));
    }

    [Fact]
    public void A_searched_file_reaches_the_trial_and_its_hash()
    {
        var trial = SweepDefaults.Resolve(
            ResolvedSpec.Of(_spec).Complete,
            [new("metrics.edge", Value.ForString("b.py:M"))]
        );
        Assert.Equal("b.py:M", trial.Metrics["edge"]);
        Assert.Mentions(TrialHash.CanonicalText(trial), "metrics.edge", "b.py:M");
    }

    [Theory]
    [InlineData("""{"metrics": {"a.b": "a"}}""", "trial.metrics.a.b")]
    [InlineData("""{"metrics": {"": "a"}}""", "trial.metrics.")]
    [InlineData("""{"metrics": {"diversity": "a"}}""", "trial.metrics.diversity")]
    [InlineData("""{"metrics": {"loss_x": "a"}}""", "trial.metrics.loss_x")]
    public void A_mistake_is_reported_at_its_field(string trial, string field) =>
        Assert.Equal(
            field,
            Assert
                .Single(SweepSpecRules.Check(ResolvedSpec.Of(Specs.Of($$"""{"name": "n", "trial": {{trial}} }"""))))
                .Field
        );

    [Fact]
    public void An_own_metric_has_no_default_goal()
    {
        var spec = _spec.Clone();
        spec.Goal[0].ClearDirection();
        Assert.Equal("goal", Assert.Single(SweepSpecRules.Check(ResolvedSpec.Of(spec))).Field);
    }

    [Theory]
    [InlineData(ParameterPath.MaxNames, 0)]
    [InlineData(ParameterPath.MaxNames + 1, 1)]
    [InlineData(1000, 1)]
    public void The_number_of_metrics_is_limited(int count, int errors)
    {
        var metrics = Enumerable.Range(0, count).ToDictionary(i => $"a{i}", _ => "a.py:M");
        var spec = new SweepSpec
        {
            Name = "n",
            Trial = new() { Metrics = { metrics } },
        };
        Assert.Equal(errors, SweepSpecRules.Check(ResolvedSpec.Of(spec)).Count);
    }
}
