namespace DivCo.Sweeps.Settings;

/// <summary>The way in which a step calls its generator and its discriminator.</summary>
public enum StepScheme
{
    /// <summary>All images of a shard share one call. All drawn images get the same noise, and modules get only the basic checks.</summary>
    Joined,

    /// <summary>Networks that mix their rows get one call for each batch: the real images, the queries, the positives, and so on.</summary>
    WholeBatches,
}
