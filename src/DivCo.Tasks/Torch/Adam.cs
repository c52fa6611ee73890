using System.Runtime.InteropServices;
using DivCo.Sweeps.Settings;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>
/// Adam (Kingma and Ba, 2015, algorithm 1) or AdamW for the parameters in one flat buffer. It calls libtorch's fused
/// kernel, which TorchSharp doesn't offer.
/// </summary>
internal sealed class Adam : IDisposable
{
    public const string FirstSuffix = ".exp_avg";

    private const string SecondSuffix = ".exp_avg_sq";

    private readonly OptimizerConfig _config;
    private readonly FlatTensors _parameters;
    private readonly FlatTensors _first;
    private readonly FlatTensors _second;

    /// <summary>The number of applied updates of each part. They are on the device, because the host learns only later which updates were skipped.</summary>
    private readonly List<Counter> _counters = [];

    private IReadOnlyList<BufferPart> _parts = [];

    public Adam(OptimizerConfig config, FlatTensors parameters)
    {
        _config = config;
        _parameters = parameters;
        _first = new FlatTensors(parameters.Layout, parameters.Device);
        _second = new FlatTensors(parameters.Layout, parameters.Device);
        SetCounts(BufferPart.Split(parameters.Layout, _ => 0), _ => 0);
    }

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
    /// <param name="rate">The learning rate, as a scalar on the device.</param>
    /// <param name="verdict">If the update is skipped, neither the parameters nor the moments nor the counts change.</param>
    /// <param name="includes">Chooses the parts that get this rate. Null for all.</param>
    /// <param name="weightDecay">Null for that of the optimizers' settings.</param>
    /// <exception cref="ExternalException">libtorch can't compute the update.</exception>
    public static void Step(
        IReadOnlyList<Adam> optimizers,
        Tensor[] gradients,
        Tensor rate,
        UpdateVerdict verdict,
        Func<BufferPart, bool>? includes = null,
        double? weightDecay = null
    )
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        var config = optimizers[0]._config;
        var parts = (
            from pair in optimizers.Zip(gradients)
            from own in pair.First._parts.Zip(pair.First._counters)
            where includes?.Invoke(own.First) ?? true
            select new
            {
                Parameters = own.First.Select(pair.First._parameters.Buffer),
                Gradient = own.First.Select(pair.Second),
                First = own.First.Select(pair.First._first.Buffer),
                Second = own.First.Select(pair.First._second.Buffer),
                Counter = own.Second,
            }
        ).ToList();
        foreach (var (exact, rounded) in parts.Select(part => part.Counter))
        {
            exact.add_(verdict.IsApplied);
            rounded.copy_(exact);
        }

        try
        {
            LibTorch.Call(
                config.DecouplesDecay ? "aten::_fused_adamw_\0"u8 : "aten::_fused_adam_\0"u8,
                "tensor_lr\0"u8,
                LibTorch.List([.. parts.Select(part => part.Parameters)]),
                LibTorch.List([.. parts.Select(part => part.Gradient)]),
                LibTorch.List([.. parts.Select(part => part.First)]),
                LibTorch.List([.. parts.Select(part => part.Second)]),
                LibTorch.List(), // maximum second moments, used only by AMSGrad
                LibTorch.List([.. parts.Select(part => part.Counter.Rounded)]),
                LibTorch.Argument(rate),
                LibTorch.Number(config.Beta1),
                LibTorch.Number(config.Beta2),
                LibTorch.Number(weightDecay ?? config.WeightDecay),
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

    /// <summary>Divides the parameters into parts, and sets their numbers of applied updates, after the moments were overwritten.</summary>
    public void SetCounts(IReadOnlyList<BufferPart> parts, Func<BufferPart, long> count)
    {
        var device = _parameters.Device;
        while (_counters.Count < parts.Count)
        {
            var exact = device.Zeros([], float64).DetachFromDisposeScope();
            _counters.Add(new(exact, device.Zeros([]).DetachFromDisposeScope()));
        }

        _parts = parts;
        foreach (var (part, counter) in parts.Zip(_counters))
        {
            counter.Exact.fill_(count(part));
        }
    }

    public void Dispose()
    {
        foreach (var (exact, rounded) in _counters)
        {
            exact.Dispose();
            rounded.Dispose();
        }

        _first.Dispose();
        _second.Dispose();
    }

    /// <param name="Rounded">A copy in float32, which the kernel needs. Counting in float32 would stop at 2^24.</param>
    private sealed record Counter(Tensor Exact, Tensor Rounded);
}
