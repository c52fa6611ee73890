using DivCo.Api.V1;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Gan.Paired;
using DivCo.Training.Tests.Gan.Unpaired;

namespace DivCo.Training.Tests.Gan;

/// <summary>Tests that servers can count the updates of a step from the trial's spec alone, without building its networks.</summary>
public sealed class UpdatesPerStepTests
{
    [Fact]
    public void The_spec_gives_the_number_of_updates_that_the_task_has()
    {
        var plain = TestTrials.Config();
        Check(2, new() { Task = "class_conditional" }, plain, TestTrials.Modes);
        Check(
            4,
            new() { Task = "class_conditional", DiscriminatorUpdates = 3 },
            plain with
            {
                DiscriminatorUpdates = 3,
            },
            TestTrials.Modes
        );
        Check(
            2,
            new()
            {
                Task = "paired",
                Model = new() { Architecture = "modulated_unet" },
            },
            PairedTrials.Config().With(NetworkArchitecture.ModulatedUNet),
            PairedTrials.Waves
        );
        Check(1, new() { Task = "paired", Model = new() }, PairedTrials.Config(), PairedTrials.Waves);
        Check(
            5,
            new()
            {
                Task = "unpaired",
                Reconstruction = "cross_cycle",
                ContentUpdates = 2,
            },
            UnpairedTrials.Config(),
            UnpairedTrials.Waves
        );
        Check(2, new() { Task = "unpaired", Reconstruction = "cycle" }, UnpairedTrials.Cycle(), UnpairedTrials.Waves);
    }

    private static void Check(int updates, TrialSpec trial, TrainingConfig config, Dataset dataset)
    {
        using var task = TaskCatalog.Create(config, dataset, ComputeDevice.Cpu);
        Assert.Equal((updates, updates), (task.Updates.Count, TaskKinds.UpdatesPerStep(trial)));
    }
}
