using DivCo.Formats;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace DivCo.Tasks.Torch;

/// <summary>
/// The default features of grey and colour images: the mean responses of <see cref="ResNet18"/> from its second stage on. The network sees the whole
/// image, with at most 64 x 64 pixels. Of a larger image, it also sees four patches at their own size, which show blur and noise.
/// </summary>
/// <remarks>
/// Only the size of the images decides what the network sees. So values of short and long trials can be compared. After a change, change
/// _child/evaluation/image_features.py too, and raise the metrics' version.
/// </remarks>
internal sealed class PhotoFeatures(ImageSize size, int stages, ComputeDevice device) : ILayoutNet
{
    private const int MostPixels = 64 * 64;
    private const int Patch = 32;

    private const double Tiny = 1e-10;

    private readonly ResNet18 _net = new(stages, device);

    public string Name => "ResNet18";

    public int Length => ResNet18.Widths.Take(1..stages).Sum() + (HasPatches ? ResNet18.Widths[1] : 0);

    private bool HasPatches => size.Pixels > MostPixels;

    /// <summary>Returns the size at which the network sees a whole image.</summary>
    public static ImageSize Shrink(ImageSize size)
    {
        var scale = Math.Min(1, Math.Sqrt((double)MostPixels / size.Pixels));
        return new(Scale(size.Height), Scale(size.Width));

        int Scale(int side) => Math.Max(1, (int)Math.Round(side * scale));
    }

    /// <summary>Scales images to the size at which the network sees them as a whole.</summary>
    public static Tensor Shrink(Tensor images)
    {
        var small = Shrink(Layers.SizeOf(images));
        return small == Layers.SizeOf(images)
            ? images
            : functional.adaptive_avg_pool2d(images, [small.Height, small.Width]);
    }

    /// <summary>Flattens maps to vectors of length 1, in which all positions have the same weight.</summary>
    public static Tensor Normalise(Tensor maps)
    {
        var positions = Layers.SizeOf(maps).Pixels;
        var squares = maps.mul(maps).sum(dim: 1, keepdim: true).clamp_min(Tiny);
        return (maps / squares.mul(positions).sqrt()).flatten(1);
    }

    public Tensor Features(Tensor images)
    {
        using var scope = NewDisposeScope();
        return Describe(images).Features.MoveToOuterDisposeScope();
    }

    public (Tensor Features, Tensor Layout) Describe(Tensor images)
    {
        using var _ = no_grad();
        var maps = _net.Forward(Shrink(images));
        var features = maps[1..].ConvertAll(stage => stage.mean([2, 3]));
        if (HasPatches)
        {
            var patches = Cut(images, dimension: 2).SelectMany(strip => Cut(strip, dimension: 3)).ToList();
            var responses = _net.Forward(cat(patches, 0))[1].mean([2, 3]);
            features.Add(responses.reshape(patches.Count, images.shape[0], -1).mean([0]));
        }

        return (cat(features, 1), Normalise(maps[1]));
    }

    public void Dispose() => _net.Dispose();

    /// <summary>Returns two strips, at equal distances from the middle.</summary>
    private static Tensor[] Cut(Tensor images, int dimension)
    {
        var length = Math.Min(Patch, images.shape[dimension]);
        var rest = images.shape[dimension] - length;
        return [images.narrow(dimension, rest / 4, length), images.narrow(dimension, rest - (rest / 4), length)];
    }
}
