namespace DivCo.Sweeps.Settings;

/// <summary>The built-in networks for classes and pairs.</summary>
public enum NetworkArchitecture
{
    /// <summary>For classes: DCGAN (Radford et al., ICLR 2016), whose discriminator gets the class as further channels of the image.</summary>
    Dcgan,

    /// <summary>For classes: DCGAN's layers, with resize convolutions and a projection discriminator (Miyato and Koyama, ICLR 2018).</summary>
    Projection,

    /// <summary>A generator, an encoder of target images, and two image discriminators (Zhu et al., NeurIPS 2017).</summary>
    BicycleGan,

    /// <summary>
    /// A generator and one discriminator that sees each condition with its image (Isola et al., CVPR 2017). The generator is deterministic if the
    /// latent has no elements.
    /// </summary>
    Pix2Pix,

    /// <summary>For pairs: a U-Net with resize convolutions, whose latent scales and shifts its feature maps, and a discriminator of patches.</summary>
    ModulatedUNet,
}
