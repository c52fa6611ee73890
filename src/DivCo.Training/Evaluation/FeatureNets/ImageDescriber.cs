using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Evaluation.FeatureNets;

/// <summary>The network of the default metric. It always runs on the CPU, so it takes none of a GPU's memory.</summary>
/// <param name="data">The data set that has the images.</param>
internal sealed class ImageDescriber(Dataset data, int channels, ImageSize size) : IDisposable
{
    // With 160 images, the third stage adds time and bias, and didn't rank checkpoints better.
    private readonly ILayoutNet _net = ImageDescription.ArePhotos(data, channels)
        ? new PhotoFeatures(size, stages: 2, ComputeDevice.Cpu)
        : new FixedFilters(channels, size, ComputeDevice.Cpu, regions: 1);

    public string Name => _net.Name;

    /// <summary>Number of images for one call. It's fixed, because another number would change the last bits of the results.</summary>
    public int Rows => (int)Math.Clamp((1 << 22) / ((long)channels * size.Pixels), 1, 16);

    /// <param name="images">[images, C, H, W] in [-1, 1], on any device.</param>
    public ImageDescription[] Describe(Tensor images)
    {
        using var scope = NewDisposeScope();
        var host = new HostTensor<float>(images.shape);
        ComputeDevice.Read(images.to(float32), host.Values);
        var (features, layouts) = ComputeDevice.Cpu.Evaluate(() => _net.Describe(host.Tensor));
        var thumbnails = ReadRows(host.Tensor).Select(image => ImageDescription.CreateThumbnail(image, size));
        var rows = ReadRows(features).Zip(ReadRows(layouts), thumbnails);
        return [.. rows.Select(row => new ImageDescription(row.First, row.Second, row.Third))];
    }

    public void Dispose() => _net.Dispose();

    private static float[][] ReadRows(Tensor rows) =>
        [.. ComputeDevice.Read<float>(rows.contiguous()).Chunk((int)(rows.numel() / rows.shape[0]))];
}
