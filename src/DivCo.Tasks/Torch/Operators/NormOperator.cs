using DivCo.Tasks.Kernels;
using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>The values of [rows, C, H, W] that share a mean and a variance.</summary>
internal enum NormExtent
{
    /// <summary>One channel of one row.</summary>
    Instance,

    /// <summary>One channel of all rows.</summary>
    Batch,

    /// <summary>All channels of one row.</summary>
    Layer,
}

/// <param name="Means">[rows, C], [1, C] or [rows, 1], without a gradient.</param>
/// <param name="Variances">The biased variances, like <paramref name="Means"/>.</param>
internal sealed record Normalized(Tensor Output, Tensor Means, Tensor Variances);

/// <summary>Our norm with its scales, shifts and leaky ReLU, as an operator. Its results have their channels last.</summary>
/// <remarks>
/// It borrows the place of the batch norm for AMD's GPUs, which has the inputs and the saved results that we need. Three arguments get another
/// meaning: <c>running_mean</c> takes the shifts to the backward pass, <c>exponential_average_factor</c> is the extent, and <c>epsilon</c> is the
/// slope. TorchSharp's custom functions can't replace this: they keep their tensors after the backward pass, and their errors end the process.
/// </remarks>
internal static unsafe class NormOperator
{
    public const string Name = "miopen_batch_norm";

    /// <summary>Stands for no scales, because the operator requires a tensor.</summary>
    private static readonly Tensor _none = ComputeDevice.Cpu.Empty([0]).DetachFromDisposeScope();

    /// <param name="scales">[C], or [rows, C] unless the extent is the batch. Null for none.</param>
    /// <param name="shifts">Like <paramref name="scales"/>.</param>
    /// <param name="slope">0 for a ReLU, and 1 for no activation.</param>
    public static Normalized Apply(Tensor x, NormExtent extent, Tensor? scales, Tensor? shifts, double slope)
    {
        using var constantShifts = shifts?.detach();
        var results = OwnOperators.Call(
            Name,
            results: 3,
            LibTorch.Argument(x),
            LibTorch.Argument(scales ?? _none),
            LibTorch.Optional(shifts),
            LibTorch.Optional(constantShifts),
            0, // running_var
            1, // training
            LibTorch.Number((int)extent),
            LibTorch.Number(slope)
        );
        return new(results[0], results[1], results[2]);
    }

    public static Tensor?[] Forward(OperatorStack stack)
    {
        var x = stack.TakeTensor();
        var scales = stack.TakeTensor();
        var shifts = stack.TakeOptionalTensor();
        _ = stack.TakeOptionalTensor();
        _ = stack.TakeOptionalTensor();
        _ = stack.TakeFlag();
        var extent = (NormExtent)stack.TakeNumber();
        var slope = stack.TakeNumber();

        long[] statistics = [extent == NormExtent.Batch ? 1 : x.Shape[0], extent == NormExtent.Layer ? 1 : x.Shape[1]];
        var norm = new Norm(x, scales, shifts, x.new_empty(statistics), x.new_empty(statistics), slope);
        var y = ChannelsLast.Create(x.Shape);
        OwnOperators.Kernels.Normalize(norm.Shape, norm.Locate(), Locate(y), CpuThreads.Team);
        return [y, norm.Means, norm.Variances];
    }

    public static Tensor?[] Backward(OperatorStack stack)
    {
        var x = stack.TakeTensor();
        var gradient = stack.TakeTensor();
        var scales = stack.TakeTensor();
        var shifts = stack.TakeOptionalTensor();
        _ = stack.TakeOptionalTensor();
        var norm = new Norm(
            x,
            scales,
            shifts,
            Means: stack.TakeOptionalTensor()!,
            Variances: stack.TakeOptionalTensor()!,
            Slope: stack.TakeNumber()
        );
        if (is_grad_enabled())
        {
            return RecordBackward(norm, gradient);
        }

        // If the rows share their scales, autograd adds up their gradients.
        var ofX = ChannelsLast.Create(x.Shape);
        var ofScales = x.new_empty(norm.Shape.Groups, norm.Shape.Channels);
        var ofShifts = x.new_empty(norm.Shape.Groups, norm.Shape.Channels);
        var gradients = new NormGradients
        {
            Output = ChannelsLast.Read(gradient),
            Input = Locate(ofX),
            Scales = Locate(ofScales),
            Shifts = Locate(ofShifts),
        };
        OwnOperators.Kernels.BackpropagateNorm(norm.Shape, norm.Locate(), gradients, CpuThreads.Team);
        return [ofX, ofScales, ofShifts];
    }

    /// <summary>Computes the gradients with libtorch's operators, so that they can be differentiated again.</summary>
    private static Tensor?[] RecordBackward(Norm norm, Tensor gradient)
    {
        long[] axes = [.. Enumerable.Range(0, 4).Where(axis => axis >= 2 || norm.Means.Shape[axis] == 1)];
        var deviations = norm.X - norm.X.mean(axes, keepdim: true);
        var inverses = (deviations * deviations).mean(axes, keepdim: true).add(NormShape.Epsilon).rsqrt();
        var normalised = deviations * inverses;

        // The forward pass has decided on which side of the activation each value lies.
        var y = ChannelsLast.Create(norm.X.Shape);
        var again = norm with { Means = norm.Means.clone(), Variances = norm.Variances.clone(), Slope = 0 };
        OwnOperators.Kernels.Normalize(again.Shape, again.Locate(), Locate(y), CpuThreads.Team);
        var ofZ = where(y.to(ScalarType.Bool), gradient, gradient.mul(norm.Slope));

        var scaled = norm.HasScales ? ofZ * norm.Scales.reshape(-1, norm.Shape.Channels, 1, 1) : ofZ;
        var along = normalised * (scaled * normalised).mean(axes, keepdim: true);
        var ofX = (scaled - scaled.mean(axes, keepdim: true) - along) * inverses;
        return [ofX, (ofZ * normalised).sum([2, 3]), ofZ.sum([2, 3])];
    }

    private static float* Locate(Tensor tensor) => (float*)LibTorch.Pointer(tensor);

    /// <summary>The tensors of one call. The shape of its means tells the extent.</summary>
    private sealed record Norm(Tensor X, Tensor Scales, Tensor? Shifts, Tensor Means, Tensor Variances, double Slope)
    {
        public bool HasScales => Scales.NumberOfElements > 0;

        public NormShape Shape
        {
            get
            {
                var (groups, channels) = ((int)Means.Shape[0], (int)X.Shape[1]);
                var pixels = checked((int)(X.NumberOfElements / groups / channels));
                return new(groups, pixels, channels, JoinsChannels: Means.Shape[1] < channels, (float)Slope);
            }
        }

        public NormTensors Locate() =>
            new()
            {
                Input = ChannelsLast.Read(X),
                Scales = HasScales ? LocateRows(Scales) : default,
                Shifts = Shifts is null ? default : LocateRows(Shifts),
                Means = NormOperator.Locate(Means),
                Variances = NormOperator.Locate(Variances),
            };

        /// <exception cref="ArgumentException">The values don't fit the input, so the kernel would leave their memory.</exception>
        private Planes LocateRows(Tensor values)
        {
            var (shape, channels) = (values.Shape, X.size(1));
            var isShared = shape.SequenceEqual([channels]);
            if (values.dtype != float32 || !(isShared || shape.SequenceEqual([Means.size(0), channels])))
            {
                throw new ArgumentException(
                    $"can't scale or shift [{string.Join(", ", X.Shape)}] by [{string.Join(", ", shape)}]"
                );
            }

            var rows = values.Strides[^1] == 1 ? values : values.contiguous();
            return new(NormOperator.Locate(rows), 0, isShared ? 0 : (nint)rows.Strides[0]);
        }
    }
}
