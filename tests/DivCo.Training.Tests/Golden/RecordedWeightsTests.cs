using System.Diagnostics;
using System.Runtime.Intrinsics.X86;
using DivCo.Tasks.Torch;

namespace DivCo.Training.Tests.Golden;

/// <summary>
/// Tests that no change alters the weights, on processors of both makers. <c>divco run</c> gives the same hashes for the files in <c>Recorded</c>.
/// If you change the arithmetic on purpose, record them again, and say so in the changelog.
/// </summary>
public sealed class RecordedWeightsTests
{
    // Family 26, model 2, stepping 1.
    private const int RecordedProcessor = 0x00B00F21;
    private const string RecordedHost = "avx2; libc 2.36";

    private static readonly TimeSpan _deadline = TimeSpan.FromMinutes(5);

    // Both were recorded on an AMD EPYC with libtorch 2.10, AVX2 and libc 2.36: Intel's through OtherMaker.
    private static readonly Recording _amd = new(
        "AMD",
        "4492712f7999",
        new()
        {
            ["classes"] = "52d39c396633589e4f1f28cddd984c232c3c7ab7a6e69a9658ae3ce40da92b45",
            ["pairs"] = "322ad041eb06fb72daa1e91c8e4208be916f5d9360f83933b3f9d495553bf91d",
            ["domains"] = "63cfef97c33184b6269d6dd5cabaf6702d53d59a57ce14127d7a7e6901053e48",
        }
    );

    private static readonly Recording _intel = new(
        "Intel",
        "c059dd93aaae",
        new()
        {
            ["classes"] = "52d39c396633589e4f1f28cddd984c232c3c7ab7a6e69a9658ae3ce40da92b45",
            ["pairs"] = "806f3611a1eef9bc8bbe3603823163117d2b8f5b3dbec7e5ba378aeb603c5e82",
            ["domains"] = "f07e1d752df3ba28371e763e6e8d898e07a4b102c0835ab53d6635e00c858a60",
        }
    );

    [Theory]
    [InlineData("classes")]
    [InlineData("pairs")]
    [InlineData("domains")]
    public void A_trial_trains_the_recorded_weights(string name)
    {
        // Equal fingerprints promise equal weights. Another fingerprint may come from kernels that these small trials don't use.
        var fingerprint = KernelFingerprint.For(ComputeDevice.Cpu).Float32;
        var ofMaker = OtherMaker.UsesIntelKernels ? _intel : _amd;
        var recording = new[] { _amd, _intel }.SingleOrDefault(one => one.Fingerprint == fingerprint) ?? ofMaker;

        var trial = GoldenTrial.Read($"Recorded/{name}.yaml");
        using var folder = new TrainingFolder { Data = trial.Data };
        folder.Run(trial.Config, workers: 1);
        var found = folder.FileHash("weights.safetensors");
        Assert.True(
            found == recording.Weights[name],
            $"Expected the weights {recording.Weights[name]}, found {found}. They were recorded on {recording.Maker}, with the float32 kernels "
                + $"{recording.Fingerprint}. If this machine has other kernels, try an earlier commit too: {ComputeDevice.Cpu.HardwareClass}"
        );
    }

    /// <summary>A change to the fingerprint makes all unfinished trials wait. Other processors may have other fingerprints, so they can't tell.</summary>
    [Fact]
    public void The_fingerprint_is_the_recorded_one_on_the_recorded_processor()
    {
        var isRecorded = X86Base.CpuId(1, 0).Eax == RecordedProcessor && TorchRuntime.Host == RecordedHost;
        var (own, other) = OtherMaker.UsesIntelKernels ? (_intel, _amd) : (_amd, _intel);
        var fingerprint = KernelFingerprint.For(ComputeDevice.Cpu).Float32;
        Assert.NotEqual(other.Fingerprint, fingerprint);
        Assert.True(!isRecorded || fingerprint == own.Fingerprint, $"Expected {own.Fingerprint}, found {fingerprint}.");
    }

    [Fact]
    [Trait("speed", "slow")]
    public async Task The_kernels_of_the_other_maker_train_its_recorded_weights()
    {
        using var folder = new TemporaryFolder();
        string[] otherTests = ["-class", $"{GetType()}", "-trait-", "speed=slow"];
        var start = new ProcessStartInfo(Environment.ProcessPath!, otherTests)
        {
            RedirectStandardOutput = true,
            Environment = { ["LD_PRELOAD"] = OtherMaker.Build(folder.Path) },
        };
        using var process = Process.Start(start)!;
        using var deadline = new CancellationTokenSource(_deadline);
        await using var kill = deadline.Token.Register(process.Kill);
        var output = await process.StandardOutput.ReadToEndAsync(deadline.Token);
        await process.WaitForExitAsync(deadline.Token);
        Assert.True(process.ExitCode == 0, output);
        Assert.Mentions(output, $"Total: {_amd.Weights.Count + 1}", "Skipped: 0");
    }

    /// <param name="Fingerprint">The fingerprint of the kernels for float32.</param>
    /// <param name="Weights">The SHA-256 of each trial's weights.</param>
    private sealed record Recording(string Maker, string Fingerprint, Dictionary<string, string> Weights);
}
