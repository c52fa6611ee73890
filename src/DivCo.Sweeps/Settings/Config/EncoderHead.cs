namespace DivCo.Sweeps.Settings;

/// <summary>The layer that turns the discriminator's last feature maps (its trunk) into a feature vector.</summary>
public enum EncoderHead
{
    /// <summary>No layer: the feature vector has all elements of the trunk.</summary>
    None,

    /// <summary>A convolution with random weights drawn from the trial's seed. It's never trained.</summary>
    Projection,
}
