namespace DivCo.Tasks.Sampling;

/// <summary>A frozen network that turns images into feature vectors, so that images and their distributions can be compared.</summary>
internal interface IFeatureNet : IDisposable
{
    /// <summary>Name to show with every result, because metrics can't be interpreted without it.</summary>
    string Name { get; }

    /// <summary>Number of features, F.</summary>
    int Length { get; }

    /// <summary>Computes the features of images. Any thread may call this. The same images in one call always give the same bits.</summary>
    /// <param name="images">[images, C, H, W] in [-1, 1].</param>
    /// <returns>[images, F].</returns>
    /// <exception cref="Engine.Checkpoints.EvaluationException">The user's network has failed.</exception>
    /// <exception cref="Children.ChildException">The network's child has ended, or its device has failed.</exception>
    float[] ComputeFeatures(float[] images);
}
