using DivCo.Children;
using DivCo.Tasks.Sampling;
using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>The built-in networks of the metrics in libtorch.</summary>
public sealed class DeviceFeatureSource(ComputeDevice device) : FeatureSource
{
    /// <inheritdoc cref="ChildHost.Printed"/>
    internal Action<string> Printed { get; init; } = _ => { };

    internal override ChildHost Host =>
        new(HardwareClass: "")
        {
            Gpu = device.Access?.Id,
            Occupy = () => device.Access?.Occupy(),
            Printed = Printed,
        };

    internal override string HardwareClass => device.HardwareClass;

    internal override IFeatureNet Open(FeatureUse use, FeatureInput form) => new DeviceFeatures(use, form, device);

    /// <remarks>It always runs on the CPU, so it takes none of a GPU's memory.</remarks>
    internal override (float[] Features, float[] Layout)[] Describe(FeatureInput form, float[] images)
    {
        TorchRuntime.EnterThread();
        var (channels, size, arePhotos) = form;

        // With 160 images, the third stage adds time and bias, and didn't rank checkpoints better.
        using ILayoutNet net = arePhotos
            ? new PhotoFeatures(size, stages: 2, ComputeDevice.Cpu)
            : new FixedFilters(channels, size, ComputeDevice.Cpu, regions: 1);
        using var scope = NewDisposeScope();
        var host = new HostTensor<float>(form.GetShape(images));
        images.CopyTo(host.Values);
        var (features, layouts) = ComputeDevice.Cpu.Evaluate(() => net.Describe(host.Tensor));
        return [.. ReadRows(features).Zip(ReadRows(layouts))];
    }

    private static float[][] ReadRows(Tensor rows) =>
        [.. ComputeDevice.Read<float>(rows.contiguous()).Chunk((int)(rows.numel() / rows.shape[0]))];
}
