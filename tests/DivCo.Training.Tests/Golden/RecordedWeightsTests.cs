using System.Runtime.InteropServices;
using System.Security.Cryptography;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Golden;

/// <summary>
/// Tests that no change alters the weights. <c>divco run</c> gives the same hashes for the files in <c>Recorded</c>. If you change the arithmetic
/// on purpose, raise <c>CheckpointManifest.CurrentArithmetic</c> and record them again.
/// </summary>
public sealed class RecordedWeightsTests
{
    private const string RecordedOn = "an AMD EPYC with AVX2, libtorch 2.10 and libc 2.36";
    private const string RecordedKernels = "cad92a12011155ee";

    [Theory]
    [InlineData("classes", "85ab9097236d61787d6ad69ab700f3d39784a7116ca7e67a606eb5994448c0c3")]
    [InlineData("pairs", "0c3209471ddc8eb83c2db1c559a1496c4d3b0e00417294bceaee4e61328da1d3")]
    [InlineData("domains", "13aff42b55962bd4191421faaab9017d227aa436c48db8c1e582940abd1faab4")]
    [InlineData("own-networks", "bbe0c6d965286b564e6715aa7a2546801580c338592457d9c636bb9ade121fd5")]
    public void A_trial_trains_the_recorded_weights(string name, string weightsSha256)
    {
        var kernels = HashKernels();
        Assert.SkipUnless(
            kernels == RecordedKernels,
            $"The hashes were recorded on {RecordedOn}. On this machine ({TorchRuntime.HardwareClass}), libtorch's kernels or libc's "
                + $"functions compute other bits: expected the fingerprint {RecordedKernels}, found {kernels}."
        );

        var trial = GoldenTrial.Read($"Recorded/{name}.yaml");
        using var folder = new TrainingFolder { Data = trial.Data };
        folder.Run(trial.Config, workers: 1);
        Assert.Equal(weightsSha256, folder.FileHash("weights.safetensors"));
    }

    /// <summary>Returns a fingerprint of this machine's arithmetic. It uses none of our layers, so a change to them can't skip the test.</summary>
    private static string HashKernels()
    {
        using var scope = NewDisposeScope();
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        double[] numbers =
        [
            .. Enumerable.Range(1, 1 << 15).Select(i => Math.Cos(i) * Math.Log(i) * Math.Exp(-1.0 / i)),
        ];
        hash.AppendData(MemoryMarshal.AsBytes<double>(numbers));
        var values = ComputeDevice.Cpu.From<float>(Array.ConvertAll(numbers, number => (float)number), numbers.Length);

        // libtorch chooses other kernels for a single image than for a batch.
        foreach (var rows in (int[])[1, 8])
        {
            var images = values.narrow(0, 0, rows * 4096).view(rows, 4, 32, 32).detach().requires_grad_();
            var weight = values.narrow(0, 0, 512).view(8, 4, 4, 4).detach().requires_grad_();
            var features = nn.functional.conv2d(images, weight).flatten(0, 1).flatten(1);
            var products = features.matmul(features.t());
            var gradients = autograd.grad([products.sum()], [images, weight]);
            foreach (var result in (Tensor[])[products, images.tanh(), images.exp(), .. gradients])
            {
                hash.AppendData(MemoryMarshal.AsBytes<float>(ComputeDevice.Read<float>(result.detach().contiguous())));
            }
        }

        return Convert.ToHexStringLower(hash.GetHashAndReset())[..16];
    }
}
