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

    /// <summary>A copy of <see cref="Count"/> in float32, which the kernel needs. Counting in float32 would stop at 2^24.</summary>
    private readonly Tensor _roundedCount;

    public Adam(OptimizerConfig config, FlatTensors parameters)
    {
        _config = config;
        _parameters = parameters;
        _first = new FlatTensors(parameters.Layout, parameters.Device);
        _second = new FlatTensors(parameters.Layout, parameters.Device);
        Count = parameters.Device.Zeros([], float64).DetachFromDisposeScope();
        _roundedCount = parameters.Device.Zeros([]).DetachFromDisposeScope();
    }

    /// <summary>Number of applied updates, a float64 scalar. It's on the device, because the host learns only later which updates were skipped.</summary>
    public Tensor Count { get; }

    /// <summary>Creates learning rates for <see cref="Step"/>, in host memory.</summary>
    public static Tensor CreateRates(ComputeDevice device, ReadOnlySpan<double> values)
    {
        var rates = new HostTensor<double>(values.Length);
        values.CopyTo(rates.Values);

        // On GPUs, libtorch expects float32. On CPUs, it accepts any type, and float64 avoids rounding the learning rate.
        return device.Device.type == DeviceType.CUDA ? rates.Tensor.to(float32) : rates.Tensor;
    }

    /// <summary>Updates the parameters of several optimizers with the same settings, with one fused kernel on a GPU.</summary>
    /// <param name="gradients">For each optimizer, a value for each element of its parameters. The method doesn't change them.</param>
    /// <param name="rate">The learning rate. It's a scalar on the device, so that every step runs the same kernels.</param>
    /// <param name="verdict">If the update is skipped, neither the parameters nor the moments nor the counts change.</param>
    /// <exception cref="ExternalException">libtorch can't compute the update.</exception>
    public static void Step(IReadOnlyList<Adam> optimizers, Tensor[] gradients, Tensor rate, UpdateVerdict verdict)
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        var config = optimizers[0]._config;
        foreach (var adam in optimizers)
        {
            adam.Count.add_(verdict.IsApplied, Layers.One);
            adam._roundedCount.copy_(adam.Count);
        }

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
                LibTorch.List([.. optimizers.Select(adam => adam._roundedCount)]),
                LibTorch.Argument(rate),
                LibTorch.Number(config.Beta1),
                LibTorch.Number(config.Beta2),
                LibTorch.Number(config.WeightDecay),
                LibTorch.Number(config.Epsilon),
                0, // amsgrad
                0, // maximize
                0, // grad_scale
                LibTorch.Optional(verdict.FoundInf)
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

    /// <summary>Sets <see cref="Count"/>, after the moments were overwritten.</summary>
    public void SetCount(long count)
    {
        using var value = count.ToScalar();
        Count.fill_(value);
    }

    public void Dispose()
    {
        Count.Dispose();
        _roundedCount.Dispose();
        _first.Dispose();
        _second.Dispose();
    }
}
