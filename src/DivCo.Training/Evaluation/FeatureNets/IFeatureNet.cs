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
