using DivCo.Formats;
using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>
/// The normalised maps of three stages of <see cref="ResNet18"/>. Their squared distance is like LPIPS (Zhang et al., CVPR 2018), without its
/// learned weights. After a change, change _child/evaluation/image_features.py too.
/// </summary>
internal sealed class PerceptualFeatures(ImageSize size, ComputeDevice device) : ITensorNet
{
    private readonly ResNet18 _net = new(ResNet18.Widths.Count, device);

    public string Name => "ResNet18";

    public int Length => ResNet18.Widths.Select((width, stage) => width * CountPositions(stride: 4 << stage)).Sum();

    public Tensor Features(Tensor images)
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        var maps = _net.Forward(PhotoFeatures.Shrink(images));
        return cat(maps.ConvertAll(PhotoFeatures.Normalise), 1).MoveToOuterDisposeScope();
    }

    public void Dispose() => _net.Dispose();

    private int CountPositions(int stride)
    {
        var small = PhotoFeatures.Shrink(size);
        return (small.Height + stride - 1) / stride * ((small.Width + stride - 1) / stride);
    }
}
