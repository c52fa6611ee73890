namespace DivCo.Sweeps.Settings;

/// <summary>The formula of the adversarial loss.</summary>
public enum AdversarialForm
{
    /// <summary>Binary cross entropy from logits, with the non-saturating loss for the generator (Goodfellow et al., 2014).</summary>
    Bce,

    /// <summary>Hinge loss (Lim and Ye, 2017).</summary>
    Hinge,

    /// <summary>Least squares with target 1 for real and 0 for generated images (Mao et al., ICCV 2017), without the factor 1/2.</summary>
    Lsgan,
}
