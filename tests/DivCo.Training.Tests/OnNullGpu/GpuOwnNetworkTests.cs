using DivCo.Training.Tests.Gan.OwnNetworks;

namespace DivCo.Training.Tests.OnNullGpu;

/// <summary>Tests users' modules with libtorch for CUDA.</summary>
public sealed class GpuOwnNetworkTests : NullGpuTest
{
    [Theory]
    [InlineData("Painter", "Judge", "float32")]
    [InlineData("Painter", "Judge", "bf16")]
    [InlineData("Skips", "Patches", "float32")]
    [InlineData("Unusual", "Spectral", "float32")]
    public async Task A_trial_has_one_hash_on_any_number_of_GPUs(
        string generator,
        string discriminator,
        string precision
    )
    {
        var config = OwnTrials.Config(generator, discriminator, $"\"precision\": \"{precision}\"");
        var trial = new GpuTrial(config, OwnTrials.DataOf(config));
        var expected = await trial.Train(_ => Gpu(1), 1);

        // Two GPUs share a process, and the third one has its own.
        Assert.Equal(expected, await (trial with { IsMeasured = true }).Train(rank => Gpu(rank + 1), 2, 1));
    }
}
