namespace DivCo.Tasks.Gan;

/// <summary>The use of a sample's second code: another random latent, independent of the sample's query.</summary>
internal enum SecondCode
{
    /// <summary>Samples have no second code.</summary>
    None,

    /// <summary>A loss term compares its image with the query's image, but discriminators don't see it.</summary>
    Compared,

    /// <summary>Discriminators see its image too.</summary>
    Judged,
}
