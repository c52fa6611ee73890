using System.Runtime.InteropServices;
using DivCo.Training.Config;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Torch;

/// <summary>
/// Adam (Kingma and Ba, 2015, algorithm 1) or AdamW for the parameters in one flat buffer. It calls libtorch's fused
/// kernel, which TorchSharp doesn't offer.
/// </summary>
internal sealed class Adam : IDisposable
{
    private const string FirstSuffix = ".exp_avg";
    private const string SecondSuffix = ".exp_avg_sq";

    private readonly OptimizerConfig _config;
    private readonly FlatTensors _parameters;
    private readonly FlatTensors _first;
    private readonly FlatTensors _second;

    public Adam(OptimizerConfig config, FlatTensors parameters)
    {
        _config = config;
        _parameters = parameters;
        _first = new FlatTensors(parameters.Layout, parameters.Device);
        _second = new FlatTensors(parameters.Layout, parameters.Device);
    }

    /// <summary>Creates the argument <c>numbers</c> of <see cref="Step"/>, in host memory.</summary>
    public static Tensor CreateNumbers(ComputeDevice device, ReadOnlySpan<double> values)
    {
        var numbers = new HostTensor<double>(values.Length);
        values.CopyTo(numbers.Values);

        // On GPUs, libtorch expects float32. On CPUs, it accepts any type, and float64 avoids rounding the learning rate.
        return device.Device.type == DeviceType.CUDA ? numbers.Tensor.to(float32) : numbers.Tensor;
    }

    /// <summary>Updates the parameters of several optimizers with the same settings, with one kernel on a GPU.</summary>
    /// <param name="gradients">For each optimizer, a value for each element of its parameters. The method doesn't change them.</param>
    /// <param name="numbers">
    /// The learning rate and then, for each optimizer, the number of this update, counted from 1. The numbers are on the device, so that every step
    /// runs the same kernels.
    /// </param>
    /// <exception cref="ExternalException">libtorch can't compute the update.</exception>
    public static void Step(IReadOnlyList<Adam> optimizers, Tensor[] gradients, Tensor numbers)
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        var config = optimizers[0]._config;
        var counts = numbers.unbind();
        try
        {
            LibTorch.Call(
                config.DecouplesDecay ? "aten::_fused_adamw_\0"u8 : "aten::_fused_adam_\0"u8,
                "tensor_lr\0"u8,
                LibTorch.List([.. optimizers.Select(adam => adam._parameters.Buffer)]),
                LibTorch.List(gradients),
                LibTorch.List([.. optimizers.Select(adam => adam._first.Buffer)]),
                LibTorch.List([.. optimizers.Select(adam => adam._second.Buffer)]),
                LibTorch.List(), // maximum second moments, used only by AMSGrad
                LibTorch.List(counts.AsSpan(1)),
                LibTorch.Argument(counts[0]),
                LibTorch.Number(config.Beta1),
                LibTorch.Number(config.Beta2),
                LibTorch.Number(config.WeightDecay),
                LibTorch.Number(config.Epsilon),
                0, // amsgrad
                0, // maximize
                0, // grad_scale
                0 // found_inf
            );
        }
        catch (ExternalException)
        {
            optimizers[0]._parameters.Device.ThrowIfLost();
            throw;
        }
    }

    /// <summary>
    /// Adam's running averages of the gradient and of its square. In checkpoints, each has the name of its parameter plus the given suffix, as in
    /// PyTorch.
    /// </summary>
    public IEnumerable<(FlatTensors Tensors, string Suffix)> Moments =>
        [(_first, FirstSuffix), (_second, SecondSuffix)];

    public void Dispose()
    {
        _first.Dispose();
        _second.Dispose();
    }
}
