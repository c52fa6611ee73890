using DivCo.Api.V1;
using DivCo.Sweeps.Settings;

namespace DivCo.Sweeps.Tests.Rules;

/// <summary>Rules check the trials that a search will really train, with their own defaults.</summary>
public sealed class SearchedValuesTests
{
    private static readonly string[] _parameters =
    [
        """ "task": {"values": ["class_conditional", "paired", "unpaired"]}""",
        """ "diversity_loss": {"values": ["divco", "mode_seeking", "none"]}""",
        """ "lambda_z": {"values": [0, 0.5]}""",
        """ "model.architecture": {"values": ["bicycle_gan", "pix2pix"]}""",
        """ "reconstruction": {"values": ["cross_cycle", "cycle"]}""",
        """ "encoder": {"values": ["content", "attribute"]}""",
        """ "model.latent_dim": {"values": [0, 8]}""",
        """ "model.image_size": {"values": [32, 64]}""",
        """ "batch_size": {"values": [8, 9, 16]}""",
        """ "shards.data": {"values": [1, 2]}""",
        """ "shards.negatives": {"values": [1, 2]}""",
        """ "contrast_every": {"values": [1, 4]}""",
    ];

    [Theory]
    [InlineData(""" "r1": {"values": [1, 10]}""", "", "loss_r1")]
    [InlineData(""" "lambda_ms": {"distribution": "uniform", "min": 0, "max": 1}""", "", "loss_ms")]
    [InlineData(""" "lambda_z": {"values": [0.5]}""", "", "loss_latent")]
    [InlineData(""" "steps": {"values": [10, 1000]}""", """ "optimizer": {"schedule": "linear"}""", "loss_g")]
    [InlineData(""" "task": {"values": ["class_conditional", "paired"]}""", "", "loss_g")]
    public void A_sweep_whose_trials_are_valid_is_accepted(string parameters, string trial, string metric)
    {
        var spec = Sweep(parameters, trial);
        spec.Goal.Clear();
        spec.Goal.Add(new Metric { Name = metric });
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(spec)));
    }

    [Theory]
    [InlineData(
        """ "lambda_z": {"values": [0.5]}""",
        """ "task": "paired", "model": {"architecture": "pix2pix"}""",
        "trial.model.architecture"
    )]
    [InlineData(
        """ "lambda_z": {"values": [0, 1]}""",
        """ "task": "unpaired", "reconstruction": "cycle" """,
        "trial.reconstruction"
    )]
    [InlineData(
        """ "encoder": {"values": ["attribute"]}""",
        """ "task": "unpaired", "reconstruction": "cycle" """,
        "parameters.encoder"
    )]
    [InlineData(
        """ "task": {"values": ["class_conditional", "paired"]}""",
        """ "shards": {"data": 2}""",
        "trial.shards.data"
    )]
    [InlineData(
        """ "task": {"values": ["paired", "unpaired"]}""",
        """ "model": {"image_size": 64}""",
        "trial.model.image_size"
    )]
    public void A_sweep_with_an_invalid_trial_is_refused(string parameters, string trial, string field) =>
        Assert.Equal(field, Assert.Single(SweepSpecRules.Check(ResolvedSpec.Of(Sweep(parameters, trial)))).Field);

    [Fact]
    public void An_invalid_trial_is_found_among_more_corners_than_can_be_listed()
    {
        string[] numbers =
        [
            "tau",
            "radius",
            "lambda_z",
            "lambda_ms",
            "lambda_l1",
            "lambda_kl",
            "optimizer.lr",
            "optimizer.beta1",
            "optimizer.beta2",
        ];
        var parameters = numbers
            .Select(path => $$""" "{{path}}": {"values": [0.1, 0.2]}""")
            .Concat(_parameters[..2])
            .Append(_parameters[3]);
        var violation = Assert.Single(
            SweepSpecRules.Check(ResolvedSpec.Of(Sweep(string.Join(',', parameters), ""))),
            one => $"{one}".Contains("lambda_z")
        );
        Assert.Equal("parameters.model.architecture", violation.Field);
    }

    /// <summary>For each accepted grid of two parameters, submits each of its trials again, as a sweep that searches nothing.</summary>
    [Fact]
    [Trait("speed", "slow")]
    public void Every_trial_of_an_accepted_sweep_is_accepted_alone()
    {
        var accepted = (
            from trial in (string[])["", """ "task": "paired" """, """ "task": "unpaired" """]
            from first in _parameters.Index()
            from second in _parameters.Skip(first.Index + 1)
            let spec = Sweep($"{first.Item},{second}", trial)
            where SweepSpecRules.Check(ResolvedSpec.Of(spec)).Count == 0
            select ResolvedSpec.Of(spec).Complete
        ).ToList();
        Assert.InRange(accepted.Count, 20, 150);
        foreach (var spec in accepted)
        {
            var space = SweepSpace.Create(spec);
            for (var number = 0; number < space.Combinations; number++)
            {
                var trial = SweepDefaults.Resolve(spec, space.Combination(number));
                Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(new SweepSpec { Name = "alone", Trial = trial })));
            }
        }
    }

    private static SweepSpec Sweep(string parameters, string trial) =>
        Specs.Of($$"""{"name": "s", "parameters": { {{parameters}} }, "trial": { {{trial}} } }""");
}
