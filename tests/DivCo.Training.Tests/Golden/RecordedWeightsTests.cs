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
    // Family 25, model 1, stepping 1.
    private const int RecordedProcessor = 0x00A00F11;
    private const string RecordedHost = "avx2; libc 2.36";

    private static readonly TimeSpan _deadline = TimeSpan.FromMinutes(5);

    // Both were recorded on an AMD EPYC with libtorch 2.10, AVX2 and libc 2.36: Intel's through OtherMaker. A Xeon trained the same weights.
    private static readonly Recording _amd = new(
        "AMD",
        "eeaa5b3db973",
        new()
        {
            ["classes"] = "85ab9097236d61787d6ad69ab700f3d39784a7116ca7e67a606eb5994448c0c3",
            ["pairs"] = "0c3209471ddc8eb83c2db1c559a1496c4d3b0e00417294bceaee4e61328da1d3",
            ["domains"] = "13aff42b55962bd4191421faaab9017d227aa436c48db8c1e582940abd1faab4",
        }
    );

    private static readonly Recording _intel = new(
        "Intel",
        "173c0ac12b8d",
        new()
        {
            ["classes"] = "85ab9097236d61787d6ad69ab700f3d39784a7116ca7e67a606eb5994448c0c3",
            ["pairs"] = "d491373d33913f8c617ea2cf1e9928345625eb857e09029805c8ac918b5a48ce",
            ["domains"] = "2a08c3938790d3cbe2d8016c3c384b71237c24dada2936b30ff5707897ec7fa0",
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
