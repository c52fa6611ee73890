namespace DivCo.Sweeps.Settings;

/// <summary>
/// The features by which the contrastive term of the paired task compares images. The network that computes them gets no gradient from this term.
/// </summary>
public enum PairedEncoder
{
    /// <summary>Features from the downsampling path of the generator, with latent 0.</summary>
    Generator,

    /// <summary>The mean latent that BicycleGAN's encoder returns for an image.</summary>
    Vae,
}
