using static TorchSharp.torch;

namespace DivCo.Training.Evaluation.FeatureNets;

/// <summary>A frozen network that turns images into feature vectors, so that images and their distributions can be compared.</summary>
internal interface IFeatureNet : IDisposable
{
    /// <summary>Name to show with every result, because metrics can't be interpreted without it.</summary>
    string Name { get; }

    /// <summary>Number of features, F.</summary>
    int Length { get; }

    /// <summary>Computes the features of images.</summary>
    /// <param name="images">[images, C, H, W] in [-1, 1].</param>
    /// <returns>[images, F], float32.</returns>
    Tensor Features(Tensor images);
}

/// <summary>A network that also describes where things are in an image.</summary>
internal interface ILayoutNet : IFeatureNet
{
    /// <summary>Returns the features, [images, F], and values that keep their positions, [images, L]. Needs a dispose scope.</summary>
    /// <param name="images">[images, C, H, W] in [-1, 1].</param>
    (Tensor Features, Tensor Layout) Describe(Tensor images);
}
