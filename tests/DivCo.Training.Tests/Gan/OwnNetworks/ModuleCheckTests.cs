using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Gan.Alternating;
using DivCo.Tasks.Torch;

namespace DivCo.Training.Tests.Gan.OwnNetworks;

/// <summary>Tests the checks that only new sweeps get: with random weights, the rows of the training, and new objects.</summary>
[Collection(nameof(OwnTrials))]
public sealed class ModuleCheckTests
{
    [Theory]
    [InlineData("chance_behind_zero", "other results", "System.Random")]
    [InlineData("chance_behind_saturation", "other results", "System.Random")]
    [InlineData("listed_tensor", "state_dict()", "not in a list")]
    [InlineData("norm_removes_latent", "same images for any latent", "instance norm")]
    [InlineData("mixes_after_eval", "after eval()", "model.draw_mode: train")]
    [InlineData("not_finite", "a NaN or an infinity")]
    [InlineData("fixed_rows", "latents Float32 [7, 4]", "too many rows")]
    public void A_hidden_fault_refuses_a_new_sweep_but_no_stored_one(string secret, params string[] parts)
    {
        var config = Config(secret);
        var error = Assert.Throws<TrainingConfigException>(() => FirstSteps.Try(config, condition: [10]));
        Assert.Mentions(error.Message, ["trial.model.generator: Secretive ", .. parts]);
        TaskCatalog
            .CreateBlank(config with { Scheme = StepScheme.Joined }, TestTrials.Modes, ComputeDevice.Cpu)
            .Dispose();
    }

    [Theory]
    [InlineData("nothing", "")]
    [InlineData("norm_removes_latent", """, "diversity_loss": "none" """)]
    [InlineData("mixes_after_eval", """, "model": {"draw_mode": "train"} """)]
    public void The_advice_of_a_refusal_helps(string secret, string fields) =>
        Assert.Null(Record.Exception(() => FirstSteps.Try(Config(secret, fields), condition: [10])));

    [Theory]
    [InlineData("Spectral", false)]
    [InlineData("Envious", true)]
    [InlineData("Critic", true)]
    public void Only_networks_that_mix_their_rows_get_whole_batches(string discriminator, bool mixes)
    {
        using var task = new AlternatingTask(
            OwnTrials.Config("Ancestor", discriminator),
            TestTrials.Modes,
            ComputeDevice.Cpu
        );
        Assert.Equal(mixes, task.Networks.TakeWholeBatches);
    }

    [Fact]
    public void A_layer_that_a_derived_class_replaces_gets_advice_that_fits()
    {
        var error = Assert.Throws<TrainingConfigException>(() =>
            FirstSteps.Try(OwnTrials.Config("Heir", "Spectral"), condition: [10])
        );
        Assert.Mentions(error.Message, "RegisterComponents() once", "most derived class");
    }

    [Fact]
    public void State_that_acts_late_fails_the_trial_before_its_checkpoint()
    {
        using var folder = new TrainingFolder();
        var config = Config("late_change", """, "steps": 20, "checkpoint": {"every": 20} """);
        var error = Assert.ThrowsAny<Exception>(() => folder.Run(config, workers: 1));
        Assert.Mentions(error.Message, "Secretive", "other results in step 17", "persistent buffers");
        Assert.Empty(folder.Written);
    }

    private static TrainingConfig Config(string secret, string fields = "") =>
        OwnTrials.Config("Secretive", "Spectral", $$""" "arguments": {"secret": "{{secret}}"} {{fields}}""");
}
