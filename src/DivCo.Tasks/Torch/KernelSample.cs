using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace DivCo.Tasks.Torch;

/// <summary>
/// One computation that <see cref="KernelFingerprint"/> runs forward and backward. Libraries choose kernels by the sizes of the tensors, so the
/// samples have the sizes of layers in real GANs.
/// </summary>
/// <remarks>Any change to the samples changes every hardware class, so unfinished trials wait for <c>--inexact</c>.</remarks>
/// <param name="Shapes">The shape of each argument of <paramref name="Compute"/>.</param>
internal sealed record KernelSample(long[][] Shapes, Func<Tensor[], Tensor> Compute)
{
    /// <summary>The layers of networks, and the functions of losses and of the optimizer.</summary>
    private static IReadOnlyList<KernelSample> All { get; } =
    [
        Convolve(rows: 16, channels: 3, side: 32, maps: 64, kernel: 4, stride: 2),
        Convolve(rows: 8, channels: 64, side: 16, maps: 128, kernel: 4, stride: 2),
        Convolve(rows: 1, channels: 64, side: 32, maps: 64, kernel: 3, stride: 1),
        Convolve(rows: 16, channels: 128, side: 8, maps: 128, kernel: 1, stride: 1),
        ConvolveTransposed(rows: 8, channels: 128, side: 8, maps: 64),
        Convolve(rows: 1, channels: 128, side: 8, maps: 128, kernel: 3, stride: 1),
        Linear(rows: 64, inputs: 1024, outputs: 256),
        Linear(rows: 16, inputs: 4096, outputs: 1),
        // The weights of attention. Don't use matmul here: TorchSharp doesn't catch its errors, so a missing kernel would end the process.
        new(
            [
                [4, 128, 64],
                [4, 64, 128],
            ],
            x => x[0].bmm(x[1]).softmax(-1)
        ),
        new(
            [
                [16, 64, 8, 8],
                [64],
                [64],
            ],
            BatchNorm
        ),
        new(
            [
                [4096],
            ],
            x => Functions(x[0])
        ),
        new(
            [
                [4096],
            ],
            x => Functions(x[0].to(float64))
        ),
        new(
            [
                [64, 256],
                [256, 64],
            ],
            x => x[0].to(float64).mm(x[1].to(float64))
        ),
    ];

    /// <summary>Adds our fused norm, and libtorch's convolutions, which a CPU uses for second derivatives.</summary>
    public static IReadOnlyList<KernelSample> ForCpus { get; } =
    [
        .. All,
        new(
            [
                [4, 24, 9, 9],
                [24],
                [24],
            ],
            x => Norms.Instance(x[0], x[1], x[2], Activation.LeakyRelu)
        ),
        ConvolveWithLibTorch(rows: 8, channels: 64, side: 16),
        // For one small image, libtorch multiplies matrices with MKL instead of calling oneDNN.
        ConvolveWithLibTorch(rows: 1, channels: 128, side: 8),
    ];

    /// <summary>Adds our kernels for GPUs: a norm in one launch, one in chunks, and one with joined channels.</summary>
    public static IReadOnlyList<KernelSample> ForGpus { get; } =
    [
        .. All,
        Normalize(NormExtent.Instance, rows: 4, side: 9),
        Normalize(NormExtent.Batch, rows: 8, side: 32),
        Normalize(NormExtent.Layer, rows: 2, side: 16),
    ];

    /// <summary>Layers of the same widths with fewer rows and pixels. In bfloat16, a CPU would need seconds for <see cref="All"/>.</summary>
    public static IReadOnlyList<KernelSample> Few { get; } =
    [
        Convolve(rows: 1, channels: 64, side: 4, maps: 128, kernel: 4, stride: 2),
        ConvolveTransposed(rows: 1, channels: 128, side: 2, maps: 64),
        Linear(rows: 8, inputs: 1024, outputs: 128),
    ];

    private static KernelSample Convolve(long rows, long channels, long side, long maps, long kernel, long stride)
    {
        var padding = (kernel - 1) / 2;
        return new(
            [
                [rows, channels, side, side],
                [maps, channels, kernel, kernel],
                [maps],
            ],
            x => Layers.Convolve(x[0], x[1], x[2], stride, padding)
        );
    }

    private static KernelSample ConvolveWithLibTorch(long rows, long channels, long side) =>
        Convolve(rows, channels, side, maps: 128, kernel: 3, stride: 1) with
        {
            Compute = x => functional.conv2d(x[0], x[1], x[2], [1, 1], [1, 1]),
        };

    private static KernelSample ConvolveTransposed(long rows, long channels, long side, long maps) =>
        new(
            [
                [rows, channels, side, side],
                [channels, maps, 4, 4],
                [maps],
            ],
            x => Layers.ConvolveTransposed(x[0], x[1], x[2], stride: 2, padding: 1)
        );

    /// <summary>The convolution gives the norm its input in the type of the precision.</summary>
    private static KernelSample Normalize(NormExtent extent, long rows, long side) =>
        new(
            [
                [rows, 8, side, side],
                [24, 8, 1, 1],
                [24],
                [24],
            ],
            x =>
            {
                var call = new NormCall(Layers.Convolve(x[0], x[1], bias: null), extent)
                {
                    Scales = x[2],
                    Shifts = x[3],
                    Slope = Layers.Slope,
                    Padding = 1,
                };
                return NormOperator.Apply(call).Output;
            }
        );

    private static KernelSample Linear(long rows, long inputs, long outputs) =>
        new(
            [
                [rows, inputs],
                [outputs, inputs],
                [outputs],
            ],
            x => functional.linear(x[0], x[1], x[2])
        );

    private static Tensor BatchNorm(Tensor[] x)
    {
        var mean = x[1].detach().clone();
        var variance = x[1].detach().abs();
        return functional.batch_norm(x[0], mean, variance, x[1], x[2], training: true);
    }

    private static Tensor Functions(Tensor x) => stack([x.tanh(), x.sigmoid(), x.exp(), x.abs().log(), x.abs().sqrt()]);
}
