using DivCo.Api.V1;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Gan.Paired;

namespace DivCo.Training.Tests.Gan;

public sealed class BuiltInGanTests
{
    [Theory]
    [InlineData(NetworkArchitecture.Dcgan)]
    [InlineData((NetworkArchitecture)99)]
    public void A_pair_without_a_row_gets_no_networks(NetworkArchitecture architecture)
    {
        var paired = PairedTrials.Config();
        var config = paired with { Model = paired.Model with { Architecture = architecture } };
        var error = Assert.Throws<TrainingConfigException>(() =>
            TaskCatalog.Create(config, PairedTrials.Waves, ComputeDevice.Cpu)
        );
        Assert.Mentions(error.Message, "trial.model.architecture", $"{architecture}", "paired", "bicycle_gan");
        Assert.Throws<TrainingConfigException>(() => TrialMemory.Estimate(config));
    }

    [Theory]
    [InlineData("paired", "mlp", "model.architecture")]
    [InlineData("class_conditional", "pix2pix", "model.architecture")]
    [InlineData("video", "dcgan", "task")]
    public void A_trial_without_a_row_is_an_error(string task, string architecture, string field)
    {
        var trial = new TrialSpec
        {
            Task = task,
            Model = new() { Architecture = architecture },
        };
        Assert.Equal(field, BuiltInGan.FindError(trial)?.Path);
    }

    [Fact]
    public void The_settings_offer_the_tasks_and_architectures_of_the_table()
    {
        Assert.Equal(BuiltInGan.All.Select(row => row.Task.Name).ToHashSet(), ListNames("task"));
        Assert.Equal(
            BuiltInGan.All.Select(row => row.Architecture).OfType<string>().ToHashSet(),
            ListNames("model.architecture")
        );

        static HashSet<string> ListNames(string path) => [.. ((FieldRule.Names)TrialFields.Get(path).Rule!).Members];
    }
}
