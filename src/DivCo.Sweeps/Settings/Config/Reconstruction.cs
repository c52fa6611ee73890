namespace DivCo.Sweeps.Settings;

/// <summary>
/// The loss that keeps a translated image similar to its source in the unpaired task. The choice also determines which networks the task has.
/// </summary>
public enum Reconstruction
{
    /// <summary>
    /// DRIT (Lee et al., ECCV 2018): every image is reconstructed twice, once from its own content and attribute, and once from the contents and
    /// attributes of the two translations. A content discriminator removes information about the domain from the content.
    /// </summary>
    CrossCycle,

    /// <summary>
    /// Cycle consistency (Zhu et al., ICCV 2017): an image that is translated to the other domain and back must look like the original. There is no
    /// attribute encoder, so the way back uses latent 0.
    /// </summary>
    Cycle,
}
