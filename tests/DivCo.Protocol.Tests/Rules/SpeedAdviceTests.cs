using DivCo.Protocol.V1;
using DivCo.Training.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Protocol.Tests.Rules;

public sealed class SpeedAdviceTests
{
    /// <summary>Training on GPUs is fastest with one shard per GPU. On CPUs, the number of shards hardly matters.</summary>
    [Theory]
    [InlineData(64, 1, true, 1)]
    [InlineData(64, 2, true, 2)]
    [InlineData(64, 4, true, 4)]
    [InlineData(64, 8, true, 8)]
    [InlineData(64, 1, false, 4)]
    [InlineData(64, 2, false, 4)]
    [InlineData(16, 1, true, 1)]
    public void A_shard_for_each_GPU(int batch, int workers, bool onGpus, int expected)
    {
        var spec = Sweep(batch, workers);
        if (workers == 8)
        {
            spec.Trial.Shards = new ShardsSpec { Data = 16 };
        }

        Assert.Equal(expected, SpeedAdvice.ShardsFor(SweepDefaults.Apply(spec), onGpus));
    }

    [Fact]
    public void Advice_fits_every_batch_size_and_the_most_workers_that_a_trial_may_get()
    {
        var spec = Sweep(batch: 48, workers: 1);
        spec.Resources.Workers = WorkerCount.Between(1, 3);
        spec.Trial.Shards = new ShardsSpec { Data = 8 };
        Assert.Equal(3, SpeedAdvice.ShardsFor(SweepDefaults.Apply(spec), onGpus: true));
        spec.Trial.ClearBatchSize();
        spec.Parameters["batch_size"] = new ParameterSpec { Values = { Value.ForNumber(48), Value.ForNumber(64) } };
        Assert.Equal(4, SpeedAdvice.ShardsFor(SweepDefaults.Apply(spec), onGpus: true)); // 3 doesn't divide 64
    }

    [Fact]
    public void A_search_over_shards_is_left_alone()
    {
        var spec = Sweep(batch: 64, workers: 1);
        spec.Parameters["shards.data"] = new ParameterSpec { Values = { Value.ForNumber(2), Value.ForNumber(4) } };
        Assert.Null(SpeedAdvice.ShardsFor(SweepDefaults.Apply(spec), onGpus: true));
    }

    [Fact]
    public void Advice_names_only_settings_that_differ()
    {
        var complete = SweepDefaults.Apply(Sweep(batch: 64, workers: 1));
        Assert.Equal(
            ["trial.shards.data: 1"],
            SpeedAdvice.For(complete, onGpus: true).Select(advice => $"{advice.Field}: {advice.Value}")
        );
        Assert.Empty(SpeedAdvice.For(complete, onGpus: false));
        complete.Trial.Shards.Data = 1;
        Assert.Empty(SpeedAdvice.For(complete, onGpus: true));
    }

    [Fact]
    public void The_default_is_the_same_for_any_number_of_workers() =>
        Assert.Single(
            Enumerable
                .Range(1, 4)
                .Select(workers => SweepDefaults.Apply(Sweep(batch: 64, workers)).Trial.Shards.Data)
                .Distinct()
        );

    private static SweepSpec Sweep(int batch, int workers) =>
        new()
        {
            Name = "shards",
            Resources = new Resources { Workers = WorkerCount.Exactly(workers) },
            Trial = new TrialSpec
            {
                BatchSize = batch,
                Dataset = new DatasetSpec { Name = "modes" },
            },
        };
}
