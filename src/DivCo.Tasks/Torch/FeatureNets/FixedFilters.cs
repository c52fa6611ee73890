using DivCo.Engine.RandomNumbers;
using DivCo.Formats;
using TorchSharp;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace DivCo.Tasks.Torch;

/// <summary>
/// Features for images that <see cref="PhotoFeatures"/> don't suit. A thumbnail describes the layout and the colours, and the saturation how
/// much the channels differ. The texture is the mean response of three layers of random filters, which ignore constant areas. Random filters suffice to
/// describe textures (Ustyuzhaninov, Brendel, Gatys and Bethge, ICLR 2017).
/// </summary>
/// <remarks>
/// The filters run at the image's own size, then at a quarter of it, and so on until it fits into a patch of 32 x 32 pixels. At each scale they see at
/// most nine patches, so large images cost little more than small ones. After a change, change _child/evaluation/image_features.py too, and raise the metrics' version.
/// </remarks>
internal sealed class FixedFilters : ILayoutNet
{
    private const int Patch = 32;
    private const int PatchesPerSide = 3;
    private const int Zoom = 4; // between two scales
    private const int ThumbnailSide = 8;
    private const int MostThumbnailValues = 512;
    private const double TextureWeight = 8; // relative to the thumbnail
    private const double SaturationWeight = 2;

    private static readonly int[] _widths = [16, 16, 16];

    private readonly Tensor[] _filters;
    private readonly List<ImageSize> _scales;
    private readonly long _thumbnail;
    private readonly int _regions;

    /// <param name="regions">Number of parts of each side of the image, for which the smallest scale has separate responses.</param>
    public FixedFilters(int channels, ImageSize size, ComputeDevice device, int regions = 2)
    {
        _regions = regions;
        _filters = [.. _widths.Select((width, i) => Draw(i, i == 0 ? channels : _widths[i - 1], width, device))];
        _scales = [size];
        while (_scales[^1] is { Longer: > Patch } last)
        {
            _scales.Add(new((last.Height + Zoom - 1) / Zoom, (last.Width + Zoom - 1) / Zoom));
        }

        _thumbnail = Math.Clamp((int)Math.Sqrt(MostThumbnailValues / channels), 1, ThumbnailSide);
        var responses = _widths.Sum() * (_scales.Count - 1 + (regions * regions));
        Length = (int)(channels * _thumbnail * _thumbnail) + (channels > 1 ? channels : 0) + responses;
    }

    public string Name => "fixed filters";

    public int Length { get; }

    public Tensor Features(Tensor images)
    {
        using var scope = NewDisposeScope();
        return Describe(images).Features.MoveToOuterDisposeScope();
    }

    /// <remarks>The layout has the thumbnail, and the responses of the second layer at the smallest scale.</remarks>
    public (Tensor Features, Tensor Layout) Describe(Tensor images)
    {
        using var _ = no_grad();
        var thumbnail = Weigh(functional.adaptive_avg_pool2d(images, [_thumbnail, _thumbnail]).flatten(1), 1);
        List<Tensor> parts = [thumbnail];
        List<Tensor> maps = [];
        if (images.shape[1] > 1)
        {
            // Grey lies in the middle of all colours, so the thumbnails of grey images are close to those of colourful ones.
            parts.Add(Weigh((images - images.mean([1], keepdim: true)).abs().mean([2, 3]).sqrt(), SaturationWeight));
        }

        foreach (var size in _scales)
        {
            images = size == _scales[0] ? images : functional.adaptive_avg_pool2d(images, [size.Height, size.Width]);
            var patches = (
                from top in PlacePatches(size.Height)
                from left in PlacePatches(size.Width)
                select images.narrow(2, top, Math.Min(Patch, size.Height)).narrow(3, left, Math.Min(Patch, size.Width))
            ).ToList();
            maps = Respond(cat(patches, 0));
            var regions = patches.Count == 1 ? _regions : 1;
            var responses = cat(maps.ConvertAll(map => functional.adaptive_avg_pool2d(map, [regions, regions])), 1);

            // The root keeps a few strong edges from hiding the fine texture.
            var texture = responses.reshape(patches.Count, images.shape[0], -1).mean([0]).sqrt();
            parts.Add(Weigh(texture, TextureWeight / Math.Sqrt(_scales.Count)));
        }

        return (cat(parts, 1), cat([thumbnail, Weigh(maps[1].flatten(1), TextureWeight)], 1));
    }

    public void Dispose() => Array.ForEach(_filters, filters => filters.Dispose());

    /// <summary>Draws the 3 x 3 filters of a layer. Each sums to 0. Their scale keeps that of the responses from layer to layer.</summary>
    private static Tensor Draw(int layer, int inputs, int outputs, ComputeDevice device)
    {
        using var scope = NewDisposeScope();
        var scale = Math.Sqrt(2.0 / (9 * inputs));
        var values = new float[outputs * inputs * 9];
        NormalDistribution.Draw(new PhiloxSequence(seed: 0, StreamPurpose.FixedFilter), 0, layer, 0, values);
        var filters = device.From<float>(values, outputs, inputs, 3, 3);
        return (filters - filters.mean([2, 3], keepdim: true)).mul(scale).DetachFromDisposeScope();
    }

    /// <summary>Returns where the patches begin along one side. Each lies in the middle of an equal part of the side.</summary>
    private static IEnumerable<int> PlacePatches(int side)
    {
        var count = Math.Min(PatchesPerSide, (side + Patch - 1) / Patch);
        return Enumerable
            .Range(0, count)
            .Select(i => Math.Clamp((((2 * i) + 1) * side / (2 * count)) - (Patch / 2), 0, Math.Max(0, side - Patch)));
    }

    /// <summary>Scales features, so that their share of a distance doesn't depend on their number. They stay near 1, as the kernel distance expects.</summary>
    private Tensor Weigh(Tensor features, double weight) =>
        features * (weight * Math.Sqrt((double)Length / features.shape[1]) / TextureWeight);

    /// <summary>Returns the magnitudes of each layer's responses, [patches, filters, h, w].</summary>
    private List<Tensor> Respond(Tensor maps)
    {
        List<Tensor> layers = [];
        foreach (var filters in _filters)
        {
            var padded = functional.pad(maps, [1, 1, 1, 1], PaddingModes.Replicate);
            maps = functional.avg_pool2d(
                functional.conv2d(padded, filters).abs(),
                [2, 2],
                [2, 2],
                [0, 0],
                ceil_mode: true
            );
            layers.Add(maps);
        }

        return layers;
    }
}
