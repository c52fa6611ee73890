using System.CommandLine;
using System.Diagnostics;
using DivCo.Cli.Output;
using DivCo.Engine.RandomNumbers;
using DivCo.Formats;
using DivCo.Tasks.Torch;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Bench;

/// <summary>
/// <c>divco-bench kernels</c>: prints the error of each of our kernels against float64, and its time, beside those of libtorch's operators. Errors
/// are relative, and the worst of the output and all gradients. libtorch gets the faster of the two layouts.
/// </summary>
internal static class KernelCheck
{
    public static readonly Option<bool> Quick = new("--quick")
    {
        Description = "Only measure the errors of small shapes, as a null GPU can; the times mean nothing.",
    };

    /// <summary>Layers of the paper's three tasks.</summary>
    private static readonly NormSample[] _real =
    [
        Create(NormExtent.Batch, 32, 512, 4),
        Create(NormExtent.Batch, 384, 256, 4),
        Create(NormExtent.Batch, 384, 128, 8),
        Create(NormExtent.Batch, 384, 64, 16),
        Create(NormExtent.None, 384, 64, 16),
        Create(NormExtent.Instance, 12, 512, 4) with
        {
            ParameterRank = 0,
        },
        Create(NormExtent.Instance, 12, 256, 32) with
        {
            ParameterRank = 0,
        },
        Create(NormExtent.Instance, 12, 128, 64) with
        {
            ParameterRank = 0,
        },
        Create(NormExtent.Instance, 12, 64, 128) with
        {
            ParameterRank = 0,
        },
        Create(NormExtent.Instance, 1, 256, 32) with
        {
            ParameterRank = 0,
        },
        Create(NormExtent.Instance, 1, 64, 128) with
        {
            ParameterRank = 0,
        },
        Create(NormExtent.Instance, 1, 256, 54) with
        {
            ParameterRank = 0,
            Padding = 1,
        },
        Create(NormExtent.Instance, 2, 264, 64) with
        {
            ParameterRank = 0,
            Padding = 1,
        },
        Create(NormExtent.Instance, 8, 256, 54) with
        {
            ParameterRank = 0,
            Padding = 1,
        },
        Create(NormExtent.Layer, 2, 136, 108),
        Create(NormExtent.Layer, 4, 72, 216),
        Create(NormExtent.None, 2, 256, 54) with
        {
            ParameterRank = 0,
            Slope = 1,
            Padding = 1,
        },
        Create(NormExtent.None, 2, 3, 216) with
        {
            ParameterRank = 0,
            Slope = 1,
            Padding = 3,
        },
        Create(NormExtent.None, 2, 64, 216) with
        {
            Padding = 1,
        },
        Create(NormExtent.None, 384, 3, 32) with
        {
            Slope = 1,
        },
    ];

    private static readonly NormSample[] _awkward =
    [
        new(NormExtent.Instance, [3, 72, 21, 17], ScalarType.Float32) { ParameterRank = 2 },
        new(NormExtent.Instance, [5, 3, 9, 11], ScalarType.Float32) { Padding = 2 },
        new(NormExtent.Batch, [7, 13, 67, 45], ScalarType.Float32),
        new(NormExtent.Layer, [2, 12, 3, 3], ScalarType.Float32) { Padding = 2 },
        new(NormExtent.None, [3, 1, 30, 30], ScalarType.Float32) { Slope = 1 },
    ];

    public static Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var began = Stopwatch.GetTimestamp();
        var gpu = BenchTrial.PlaceOn(DeviceChoice.Parse("cuda:0")!);
        var opening = Stopwatch.GetElapsedTime(began).TotalSeconds;
        var checking = Measure(() => GpuKernelCheck.FindFailure(gpu));
        terminal.Out.WriteLine(
            $"seconds: {opening:F2} to open the GPU, {checking:F2} to repeat its check of the kernels"
        );
        terminal.Out.WriteLine("  error  libtorch | forward µs  libtorch | both passes  libtorch | kernel");

        var timer = new GpuTimer(gpu, ballast: arguments.GetValue(Quick) ? 1 << 10 : 1 << 27);
        NormSample[] samples = arguments.GetValue(Quick) ? _awkward : [.. _awkward, .. _real];
        foreach (var type in (ScalarType[])[float32, bfloat16])
        {
            foreach (var sample in samples)
            {
                cancel.ThrowIfCancellationRequested();
                terminal.Out.WriteLine(CompareNorm(gpu, timer, sample with { Type = type }));
            }
        }

        terminal.Out.WriteLine(CompareNoise(gpu, timer, pairs: arguments.GetValue(Quick) ? 99 : 256 * 54 * 27));
        return Task.FromResult(ExitCode.Ok);
    }

    private static NormSample Create(NormExtent extent, long rows, long channels, long side) =>
        new(extent, [rows, channels, side, side], ScalarType.Float32);

    private static double Measure(Action work)
    {
        var began = Stopwatch.GetTimestamp();
        work();
        return Stopwatch.GetElapsedTime(began).TotalSeconds;
    }

    private static string CompareNorm(ComputeDevice gpu, GpuTimer timer, NormSample sample)
    {
        using var scope = NewDisposeScope();
        var inputs = sample.CreateInputs(gpu);
        var channelsFirst = Array.ConvertAll(inputs, input => input.contiguous());
        var exact = sample.ComputeExact(inputs);
        var error = FindWorst(sample.Compute(inputs));
        var theirError = FindWorst(sample.Compute(channelsFirst, ApplyLibTorch));

        var forward = timer.Measure(() => NormOperator.Apply(sample.CreateCall(inputs)));
        var both = timer.Measure(() => sample.Compute(inputs));
        var theirForward = MeasureFaster(given => ApplyLibTorch(sample.CreateCall(given)));
        var theirBoth = MeasureFaster(given => sample.Compute(given, ApplyLibTorch));
        return $"{error, 7:0.0e0} {theirError, 9:0.0e0} | {forward, 10:F1} {theirForward, 9:F1} | {both, 11:F1} {theirBoth, 9:F1} | {sample}";

        // Unlike LINQ's maximum, this one keeps a NaN.
        double FindWorst(Tensor[] results) => NormSample.MeasureErrors(results, exact).Aggregate(Math.Max);

        double MeasureFaster(Action<Tensor[]> run) =>
            Math.Min(timer.Measure(() => run(inputs)), timer.Measure(() => run(channelsFirst)));
    }

    private static string CompareNoise(ComputeDevice gpu, GpuTimer timer, int pairs)
    {
        using var scope = NewDisposeScope();
        var onHost = DeviceNoise.CreateKey(seed: 0xFEDC_BA98_7654_3210, step: 123_456);
        var key = gpu.Upload(onHost);
        var error = NormSample.MeasureErrors([Draw(key)], [Draw(onHost)])[0];
        return $"{error, 7:0.0e0} {"", 9} | {timer.Measure(() => Draw(key)), 10:F1} {"", 9} | {"", 21} | Philox for [14, 2, {2 * pairs}]";

        Tensor Draw(Tensor given) =>
            PhiloxOperator.Apply(given, StreamPurpose.ContentNoise, first: 3, samples: 2, indices: 14, pairs);
    }

    /// <summary>Computes a call as the modules of PyTorch would.</summary>
    private static Tensor ApplyLibTorch(NormCall call)
    {
        var x = call.X;
        if (call.Extent == NormExtent.Batch)
        {
            var (means, variances) = (empty_like(call.Scales!), empty_like(call.Scales!));
            x = nn.functional.batch_norm(x, means, variances, call.Scales, call.Shifts, training: true);
        }
        else
        {
            x = call.Extent == NormExtent.Instance ? nn.functional.instance_norm(x) : x;
            x = call.Extent == NormExtent.Layer ? nn.functional.layer_norm(x, x.Shape[1..]) : x;
            x = call.Scales is null ? x : x * Spread(call.Scales);
            x = call.Shifts is null ? x : x + Spread(call.Shifts);
        }

        x = call.Slope == 1 ? x : x.leaky_relu(call.Slope);
        long side = call.Padding;
        return side == 0 ? x : nn.functional.pad(x, [side, side, side, side], PaddingModes.Reflect);

        Tensor Spread(Tensor values) => values.to(call.X.dtype).view(-1, call.X.size(1), 1, 1);
    }
}
