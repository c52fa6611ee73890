using DivCo.Tasks.Sampling;
using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>The built-in network for some images, on a device of this process.</summary>
internal sealed class DeviceFeatures(FeatureUse use, FeatureInput form, ComputeDevice device) : IFeatureNet
{
    private readonly ITensorNet _net = (form.ArePhotos, use) switch
    {
        (false, _) => new FixedFilters(form.Channels, form.Size, device),
        (_, FeatureUse.Perceptual) => new PerceptualFeatures(form.Size, device),
        (_, FeatureUse.Distribution) => new PhotoFeatures(form.Size, stages: 3, device),
    };

    public string Name => _net.Name;

    public int Length => _net.Length;

    public float[] ComputeFeatures(float[] images)
    {
        TorchRuntime.EnterThread();
        using var scope = NewDisposeScope();
        var host = new HostTensor<float>(form.GetShape(images));
        images.CopyTo(host.Values);
        var uploaded = device.Upload(host);
        return ComputeDevice.Read<float>(device.Evaluate(() => _net.Features(uploaded)));
    }

    public void Dispose() => _net.Dispose();
}
