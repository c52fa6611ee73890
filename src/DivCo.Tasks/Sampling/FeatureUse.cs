namespace DivCo.Tasks.Sampling;

/// <summary>The purpose of an <see cref="IFeatureNet"/>.</summary>
internal enum FeatureUse
{
    /// <summary>Metrics such as FID compare the distributions of the features.</summary>
    Distribution,

    /// <summary>The squared distance between the features of two images is their perceptual distance.</summary>
    Perceptual,
}
