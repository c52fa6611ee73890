using DivCo.Training.Torch;

namespace DivCo.Training.Tests.Torch;

public sealed class CpuInstructionsTests
{
    [Theory]
    [InlineData(null, true, false)]
    [InlineData("avx2", true, false)]
    [InlineData("avx512", true, true)]
    public void Avx512_is_used_only_on_request(string? wanted, bool hasAvx512, bool expected) =>
        Assert.Equal(expected, CpuInstructions.UsesAvx512(wanted, hasAvx512));

    [Theory]
    [InlineData("avx512", "no AVX-512")]
    [InlineData("AVX", "expected avx2 or avx512")]
    public void Impossible_and_unknown_choices_are_refused(string wanted, string reason) =>
        Assert.Contains(
            reason,
            Assert.Throws<TorchUnusableException>(() => CpuInstructions.UsesAvx512(wanted, hasAvx512: false)).Message
        );
}
