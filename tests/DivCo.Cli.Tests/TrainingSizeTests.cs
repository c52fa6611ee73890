using DivCo.Api.V1;
using DivCo.Cli.Commands;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Tests;

public sealed class TrainingSizeTests
{
    [Theory]
    [InlineData(TaskKinds.ClassConditional)]
    [InlineData(TaskKinds.Paired)]
    [InlineData(TaskKinds.Unpaired)]
    public void More_time_and_a_GPU_give_a_larger_training_that_fills_the_time(string task)
    {
        TrainingSize[] sizes = [Choose(0.1, false), Choose(10, false), Choose(10, true)];
        Assert.All(sizes.Zip(sizes.Skip(1)), pair => Assert.True(Work(pair.First) < Work(pair.Second)));
        Assert.All(sizes, size => Assert.InRange(size.Steps * size.StepSeconds / 3600 / size.Hours, 0.95, 1.05));

        TrainingSize Choose(double hours, bool onGpu) => TrainingSize.Choose(task, 1000, 512, 1, hours, onGpu);

        static int Work(TrainingSize size) => size.Image.Pixels * size.Width;
    }

    [Theory]
    [InlineData(11.5, true)]
    [InlineData(TrainingSize.MaxHours, false)]
    [InlineData(TrainingSize.MaxHours, true)]
    public void A_long_training_has_a_checkpoint_about_every_hour(double hours, bool onGpu)
    {
        var size = TrainingSize.Choose(TaskKinds.Paired, 1000, 512, 1, hours, onGpu);
        Assert.InRange(size.CheckpointEvery * size.StepSeconds, 60, 1.05 * 3600);
    }

    [Theory]
    [InlineData(18, 1, 32, 32)]
    [InlineData(50, 0.5, 96, 48)]
    [InlineData(1080, 16 / 9.0, 256, 456)]
    [InlineData(1080, 20, 256, 1024)]
    public void Images_keep_their_proportions_and_are_not_enlarged(
        int shortest,
        double aspect,
        int height,
        int width
    ) =>
        Assert.Equal(
            new ImageSize(height, width),
            TrainingSize.Choose(TaskKinds.Paired, 1000, shortest, aspect, hours: 100, onGpu: true).Image
        );

    /// <summary>The case of <c>init --hours</c> in <see cref="OptionLimitTests"/>.</summary>
    internal static void CheckLongest(int hours)
    {
        var size = TrainingSize.Choose(TaskKinds.Unpaired, 1000, 4000, 1, hours, onGpu: true);
        var trial = new TrialSpec
        {
            Steps = size.Steps,
            Checkpoint = new() { Every = size.CheckpointEvery },
        };
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(new SweepSpec { Name = "x", Trial = trial })));
    }
}
