namespace DivCo.Training.Config;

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

/// <summary>The way in which the contrastive losses of all queries are combined into one loss.</summary>
public enum Reduction
{
    /// <summary>
    /// The sum divided by the number of queries in the whole batch, so that the term's weight has the same effect at any batch size and shard count.
    /// </summary>
    Mean,

    Sum,
}

/// <summary>The layer that turns the discriminator's last feature maps (its trunk) into a feature vector.</summary>
public enum EncoderHead
{
    /// <summary>No layer: the feature vector has all elements of the trunk.</summary>
    None,

    /// <summary>A convolution with random weights drawn from the trial's seed. It's never trained.</summary>
    Projection,
}

/// <summary>The precision of convolutions and matrix products. All other arithmetic is float32 or higher.</summary>
public enum Precision
{
    /// <summary>
    /// PyTorch's default: on NVIDIA GPUs since Ampere, the inputs of convolutions are rounded to a 10-bit mantissa. Matrix products use float32, and
    /// so does everything on a CPU.
    /// </summary>
    Tf32,

    /// <summary>Inputs and results are float32.</summary>
#pragma warning disable CA1720 // The spec uses this name.
    Float32,
#pragma warning restore CA1720

    /// <summary>Inputs and results are bfloat16, with a 7-bit mantissa.</summary>
    Bf16,
}
