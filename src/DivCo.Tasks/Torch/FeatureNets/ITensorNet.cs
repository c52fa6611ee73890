using DivCo.Tasks.Sampling;
using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>A built-in network for features, in libtorch.</summary>
internal interface ITensorNet : IDisposable
{
    /// <inheritdoc cref="IFeatureNet.Name"/>
    string Name { get; }

    /// <inheritdoc cref="IFeatureNet.Length"/>
    int Length { get; }

    /// <summary>Computes the features of images.</summary>
    /// <param name="images">[images, C, H, W] in [-1, 1].</param>
    /// <returns>[images, F], float32.</returns>
    Tensor Features(Tensor images);
}

/// <summary>A network that also describes where things are in an image.</summary>
internal interface ILayoutNet : ITensorNet
{
    /// <summary>Returns the features, [images, F], and values that keep their positions, [images, L]. Needs a dispose scope.</summary>
    /// <param name="images">[images, C, H, W] in [-1, 1].</param>
    (Tensor Features, Tensor Layout) Describe(Tensor images);
}
