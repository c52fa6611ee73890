using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Tasks.Gan;
using DivCo.Training.Tests.Diagnosis;

namespace DivCo.Training.Tests.OnNullGpu;

/// <summary>GPUs skip updates without the host, which learns of that later.</summary>
public sealed class GpuSkipTests : NullGpuTest
{
    private static readonly OutlierImages _images = new(isInCondition: true);

    [Fact]
    public void A_step_whose_updates_are_skipped_changes_no_bit_and_the_average_goes_on()
    {
        using var folder = new TrainingFolder
        {
            Data = _images,
            DeviceOf = Gpu,
            IsMeasured = false,
        };
        folder.Run(OutlierImages.Config, workers: 1);
        SkippedUpdateTests.AssertOnlyBadStepsChangeNothing(folder);
        Assert.Equal([$"example {OutlierImages.BadRow}"], folder.Skips[0].BadRows);

        var step = Enumerable.Range(OutlierImages.BadSteps[0], 3).First(step => !OutlierImages.BadSteps.Contains(step));
        var kept = (1.0 + step) / (10.0 + step);
        var expected = Read(step - 1, TrainingSnapshot.AverageSuffix)
            .Zip(Read(step, ""), (old, value) => (kept * old) + ((1 - kept) * value));
        Assert.All(expected.Zip(Read(step, TrainingSnapshot.AverageSuffix)), pair =>
            Assert.Equal(pair.First, pair.Second, 1e-7)
        );

        float[] Read(int step, string suffix) =>
            folder
                .Checkpoints.Load(folder.Written[step - 1].Name, TrainingFolder.TrialHash)
                .Weights.Single(tensor => tensor.Name == "generator.layer2.weight" + suffix)
                .Values.ToArray();
    }

    [Fact]
    public async Task Skips_leave_the_same_checkpoints_and_curves_on_any_GPUs()
    {
        var trial = new GpuTrial(OutlierImages.Config with { ReportEvery = 3, CheckpointEvery = 6 }, _images);
        var expected = await trial.Train(Gpu, 1);
        Assert.Contains("step 6: skipped_updates 4", expected);
        Assert.Equal(expected, await trial.Train(Gpu, 3));
    }

    /// <summary>The steps after the first reading go past the end of the ring of unread numbers.</summary>
    [Fact]
    public void A_GPU_skips_without_waiting_and_forgets_no_update() => _ = Ranks.Run(1, communicator =>
        {
            const int first = 6;
            var config = OutlierImages.Config with { Steps = first + 99, DataShards = 1 };
            using var replica = new BuiltInReplica(config.With(Terms.None), _images, Gpu(0));
            using var steps = new StepRunner(replica.EnsureState(), communicator, ActivationMemory.AllShards);
            RunTo(first);
            Assert.Equal(
                OutlierImages.BadSteps,
                replica.ReadHistory().Skips.Recent.Select(skip => skip.Step).Distinct()
            );

            var before = Counters(0);
            Assert.Equal(0, (RunTo(config.Steps) - before).Waits);
            Assert.Equal(4, replica.KnownSkips.Total);
            Assert.Equal(2 * config.Steps / 3, replica.ReadHistory().Skips.Total);
            Assert.Equal(2 * config.Steps / 3, replica.ReadHistory().Summaries["loss_d"].Count);
            return 0;

            NullGpuCounters RunTo(int end)
            {
                while (replica.Step < end)
                {
                    steps.Run(() => false, TestContext.Current.CancellationToken);
                }

                return Counters(0);
            }
        });
}
