using System.Runtime.InteropServices;
using DivCo.Engine.RandomNumbers;
using DivCo.Platform;
using DivCo.Tasks.Kernels;
using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>Compares each of our kernels on a GPU with float64 on the CPU. The driver compiles the kernels, so each machine has other code.</summary>
internal static class GpuKernelCheck
{
    /// <summary>The limits are far above any rounding, so that they only refuse wrong results.</summary>
    private const double Float32Limit = 1e-4;

    private const double Bf16Limit = 1e-2;

    /// <summary>For each kernel: one launch, chunks, joined channels, and a bias.</summary>
    public static IReadOnlyList<NormSample> Samples { get; } =
    [
        .. from kernels in NormKernels.All
        let type = kernels.IsBf16 ? ScalarType.BFloat16 : ScalarType.Float32
        let channels = 3L * kernels.PackLength
        from sample in (NormSample[])
            [
                new(NormExtent.Instance, [2, channels, 9, 7], type) { ParameterRank = 2, Padding = 1 },
                new(NormExtent.Batch, [3, channels, 41, 37], type),
                new(NormExtent.Layer, [2, channels, 5, 6], type) { Slope = 0 },
                new(NormExtent.None, [2, channels, 4, 5], type) { Padding = 3 },
            ]
        select sample,
    ];

    /// <returns>A description of the first wrong result. Null if all are correct.</returns>
    public static string? FindFailure(ComputeDevice gpu)
    {
        try
        {
            return FindNoiseFailure(gpu)
                ?? Samples.Select(sample => FindFailure(gpu, sample)).FirstOrDefault(failure => failure is not null);
        }
        catch (ExternalException e)
        {
            return $"divco's kernels can't run: {TorchError.Describe(e)}";
        }
        catch (FileNotFoundException e)
        {
            return $"{e.FileName} is missing; install divco again";
        }
    }

    /// <returns>A description of the first wrong result. Null if all are correct.</returns>
    public static string? FindFailure(ComputeDevice gpu, NormSample sample)
    {
        using var scope = NewDisposeScope();
        var inputs = sample.CreateInputs(ComputeDevice.Cpu);
        var results = sample.Compute(Array.ConvertAll(inputs, input => input.to(gpu.Device)));
        var errors = NormSample.MeasureErrors(results, sample.ComputeExact(inputs));

        var isBf16 = sample.Type == ScalarType.BFloat16;
        var limit = isBf16 ? Bf16Limit : Float32Limit;
        var wrong = Array.FindIndex(errors, error => !(error <= limit));
        if (wrong < 0)
        {
            return null;
        }

        var kernels = NormKernels.Choose(isBf16, (int)sample.Shape[1]);
        var kernel = wrong == 0 ? kernels.Forward : kernels.Backward;
        return $"the kernel {kernel.Name} is wrong for {sample}: the {NormSample.ResultNames[wrong]} has a relative error of {errors[wrong]:G3}, and the limit is {limit}";
    }

    private static string? FindNoiseFailure(ComputeDevice gpu)
    {
        using var scope = NewDisposeScope();
        var key = DeviceNoise.CreateKey(seed: 0xFEDC_BA98_7654_3210, step: 123_456);
        var expected = Draw(key);
        var wrong = expected.Zip(Draw(key.to(gpu.Device))).Count(pair => pair.First != pair.Second);
        return wrong == 0
            ? null
            : $"the kernel {GpuKernel.Philox.Name} is wrong: {wrong} of {expected.Length} numbers differ from the host's";

        static double[] Draw(Tensor key) =>
            ComputeDevice.Read<double>(
                PhiloxOperator.Apply(key, StreamPurpose.ContentNoise, first: 7, samples: 3, indices: 5, pairs: 41)
            );
    }
}
