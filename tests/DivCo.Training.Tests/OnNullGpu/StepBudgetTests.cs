using System.Diagnostics.Metrics;
using DivCo.Engine.Training;
using DivCo.Tasks.Gan;

namespace DivCo.Training.Tests.OnNullGpu;

/// <summary>
/// Budgets for what a step asks of the host and of the links between GPUs. The counts repeat exactly. The tests count the steps
/// after the first ones, which allocate memory.
/// </summary>
public sealed class StepBudgetTests(ITestOutputHelper output) : NullGpuTest
{
    private const int Warmup = 4,
        Counted = 4;

    /// <summary>The limits are a tenth above today's numbers.</summary>
    [Theory]
    [InlineData("classes", 350)]
    [InlineData("two optimizers", 370)]
    [InlineData("paired", 795)]
    public async Task One_GPU_needs_few_launches_and_never_waits(string name, int launches)
    {
        var (counted, _) = Assert.Single(await Count(GpuTrial.Create(name), 1));
        Assert.InRange(counted.Launches, 1, launches * Counted);
        Assert.Equal(0, counted.Waits);
        Assert.Equal((0, 0, 0), (counted.UpPageable, counted.DownPageable + counted.DownPinned, counted.Allocations));
    }

    [Fact]
    [Trait("speed", "long")]
    public Task One_GPU_needs_few_launches_for_unpaired_images() =>
        One_GPU_needs_few_launches_and_never_waits("unpaired", launches: 4900);

    /// <summary>Clipping writes to the sum that other GPUs have just copied from, so this also looks for races.</summary>
    [Fact]
    public async Task Two_GPUs_clip_their_gradients_without_waits_or_downloads()
    {
        var wide = Wide();
        var ranks = await Count(wide with { Config = wide.Config with { Optimizers = TestTrials.TwoOptimizers } }, 2);
        Assert.All(ranks, rank =>
        {
            Assert.Equal(0, rank.Counted.Waits);
            Assert.Equal(0, rank.Counted.DownPageable + rank.Counted.DownPinned);
        });
    }

    [Fact]
    public async Task Eight_GPUs_copy_at_the_same_time_and_no_more_than_a_ring()
    {
        var ranks = await Count(Wide(), 8);
        Assert.All(ranks, rank =>
        {
            // In each of the two updates, the statistics and the gradient each take two hops.
            Assert.InRange(rank.Counted.Chain, 1, 8 * Counted);
            Assert.InRange(rank.Counted.PeerBytes, 1, 1.01 * 2 * 7 / 8 * rank.GradientBytes * Counted);
            Assert.InRange(rank.Counted.Launches, 1, 430 * Counted);
            Assert.Equal(0, rank.Counted.Waits);
            Assert.Equal(0, rank.Counted.DownPageable + rank.Counted.DownPinned);
        });
    }

    [Fact]
    public async Task Two_processes_with_four_GPUs_send_each_other_one_gradient()
    {
        var sent = 0L;
        using var listener = new MeterListener();
        listener.InstrumentPublished = (instrument, _) =>
        {
            if (instrument.Name == "divco.exchange.io")
            {
                listener.EnableMeasurementEvents(instrument);
            }
        };
        listener.SetMeasurementEventCallback<long>(
            (_, bytes, tags, _) =>
                Interlocked.Add(ref sent, tags is [{ Value: "transmit" }, { Value: "grpc" }] ? bytes : 0)
        );
        listener.Start();

        var ranks = await Count(Wide(), 4, 4);

        var gradient = ranks[0].GradientBytes;
        var inEachDirection = sent / 2.0 / (Warmup + Counted) / gradient;
        output.WriteLine($"{inEachDirection} gradients in each direction");
        Assert.InRange(inEachDirection, 1, 1.001);
        Assert.InRange(ranks.Sum(rank => rank.Counted.DownPinned) / 2.0 / Counted / gradient, 1, 1.001);
        Assert.All(ranks, rank => Assert.Equal((0, 0), (rank.Counted.UpPageable, rank.Counted.DownPageable)));
    }

    /// <summary>Returns a trial whose gradients are long enough to be divided among eight GPUs.</summary>
    private static GpuTrial Wide()
    {
        var trial = GpuTrial.Create("classes", dataShards: 8);
        return trial with { Config = trial.Config with { Model = trial.Config.Model with { Width = 8 } } };
    }

    /// <returns>For each rank, its counts, and the size of the gradients of all updates of a step.</returns>
    private async Task<(NullGpuCounters Counted, long GradientBytes)[]> Count(GpuTrial trial, params int[] processes)
    {
        var ranks = await GpuTrial.RunRanks(processes, communicator =>
        {
            using var replica = new BuiltInReplica(trial.Config, trial.Data, Gpu(communicator.Rank));
            using var steps = new StepRunner(replica.EnsureState(), communicator, ActivationMemory.AllShards);
            var before = Run(Warmup);
            var bytes = replica
                .EnsureState()
                .Task.Updates.Sum(update => (long)sizeof(float) * new GradientLayout(update).Length);
            return (Run(Counted) - before, bytes);

            NullGpuCounters Run(int count)
            {
                for (var step = 0; step < count; step++)
                {
                    steps.Run(() => false, TestContext.Current.CancellationToken);
                }

                return Counters(communicator.Rank);
            }
        });
        Array.ForEach(ranks, rank => output.WriteLine($"{rank}"));
        return ranks;
    }
}
