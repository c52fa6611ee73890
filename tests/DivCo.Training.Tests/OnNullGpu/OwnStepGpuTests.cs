using DivCo.Training.Config;
using DivCo.Training.Tests.Tasks.OwnStep;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.OnNullGpu;

public sealed class OwnStepGpuTests : NullGpuTest
{
    private const int Kinds = 4;

    /// <summary>The first step of a kind runs as usual. The second is captured if a third follows, and that takes 16 steps for all kinds.</summary>
    [Theory]
    [InlineData(Precision.Float32, new[] { 2 })]
    public async Task GPUs_with_graphs_give_the_results_of_one_without(Precision precision, int[] processes)
    {
        var trial = new GpuTrial(StepTrials.Config(steps: 16) with { Precision = precision }, TestTrials.Modes);
        var expected = await (trial with { UsesGraphs = _ => false }).Train(Gpu, 1);
        var actual = await trial.Train(Gpu, processes);
        Assert.Equal(new string?[Kinds * processes.Sum()], actual.Tested);
        Assert.Equal(expected.Results, actual.Results);
        Assert.Equal(0, PrecisionScope.ReadsWhileHeld);
    }

    [Theory]
    [InlineData(Precision.Float32, new[] { 1 })]
    [InlineData(Precision.Float32, new[] { 2, 1 })]
    [InlineData(Precision.Bf16, new[] { 3 })]
    [Trait("speed", "long")]
    public Task That_holds_for_other_groups_and_in_bf16(Precision precision, int[] processes) =>
        GPUs_with_graphs_give_the_results_of_one_without(precision, processes);

    [Fact]
    public async Task One_two_and_three_GPUs_without_graphs_give_the_same_results()
    {
        var trial = new GpuTrial(StepTrials.Config(steps: 3), TestTrials.Modes) { UsesGraphs = _ => false };
        var alone = await trial.Train(Gpu, 1);
        Assert.Equal(alone.Results, (await trial.Train(Gpu, 2)).Results);
        Assert.Equal(alone.Results, (await trial.Train(Gpu, 3)).Results);
    }

    [Fact]
    public void A_GPU_draws_the_numbers_of_a_CPU()
    {
        using var scope = NewDisposeScope();
        Assert.Equal(Draw(ComputeDevice.Cpu), Draw(Gpu(1)));

        static float[] Draw(ComputeDevice device) =>
            ComputeDevice.Read<float>(
                DeviceNoise.DrawUniforms(
                    device,
                    ulong.MaxValue - 5,
                    device.Upload(
                        DeviceNoise.CreateAddresses(StreamPurpose.OwnStep, 123_456, (7, 19), (int.MaxValue, 0))
                    ),
                    length: 76
                )
            );
    }
}
