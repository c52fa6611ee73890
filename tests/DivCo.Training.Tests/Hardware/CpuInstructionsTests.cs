using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Platform;

namespace DivCo.Training.Tests.Hardware;

public sealed class CpuInstructionsTests
{
    [Theory]
    [InlineData(null, true, false)]
    [InlineData("avx2", true, false)]
    [InlineData("avx512", true, true)]
    public void Servers_use_Avx512_only_on_request(string? wanted, bool hasAvx512, bool expected) =>
        Assert.Equal(expected, CpuInstructions.UsesAvx512(wanted, hasAvx512));

    [Theory]
    [InlineData(null, null, true, "avx512")]
    [InlineData("", null, false, "avx2")]
    [InlineData(null, "cpu avx2; libtorch 2.10", true, "avx2")]
    [InlineData(null, "cpu avx512; libtorch 2.10", true, "avx512")]
    [InlineData(null, "cpu avx512; libtorch 2.10", false, "avx2")]
    [InlineData(null, "NVIDIA A100; host avx2; libc 2.36", true, "avx512")]
    [InlineData("avx2", null, true, "avx2")]
    [InlineData("avx512", "cpu avx2; libtorch 2.10", true, "avx512")]
    public void A_run_takes_the_users_instructions_or_the_checkpoints_or_the_fastest(
        string? wanted,
        string? hardwareClass,
        bool hasAvx512,
        string expected
    ) => Assert.Equal(expected, CpuInstructions.Choose(wanted, hardwareClass, hasAvx512).Name);

    [Fact]
    public void A_sweep_that_began_with_AVX2_keeps_it_on_a_better_processor()
    {
        using var folder = new TrainingFolder();
        var sweep = new SweepFolder(Path.GetFullPath("../sweep", folder.Samples));
        Assert.Null(CheckpointFolder.FindHardwareClass(sweep));

        folder.Run(TestTrials.Config() with { Steps = 1 }, workers: 1);
        Directory.CreateDirectory(sweep.GetTrial(0).Root);
        Directory.Move(folder.Checkpoints.Root, sweep.GetTrial(0).Checkpoints);
        Directory.CreateDirectory(sweep.GetTrial(1).GetCheckpoint("step-000005-e1")); // without a manifest

        var found = CheckpointFolder.FindHardwareClass(sweep);
        Assert.Equal("avx2", CpuInstructions.Choose(wanted: null, found, hasAvx512: true).Name);
    }

    [Theory]
    [InlineData("avx512", "no AVX-512")]
    [InlineData("AVX", "expected avx2 or avx512")]
    public void Impossible_and_unknown_choices_are_refused(string wanted, string reason) =>
        Assert.Contains(
            reason,
            Assert.Throws<TorchUnusableException>(() => CpuInstructions.UsesAvx512(wanted, hasAvx512: false)).Message
        );
}
