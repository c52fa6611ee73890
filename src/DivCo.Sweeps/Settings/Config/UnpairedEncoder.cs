namespace DivCo.Sweeps.Settings;

/// <summary>The features that the contrastive term of the unpaired task compares. The term doesn't train the encoder that computes them.</summary>
public enum UnpairedEncoder
{
    /// <summary>The pooled output of the content encoder.</summary>
    Content,

    /// <summary>The mean of the distribution that the attribute encoder returns for an image.</summary>
    Attribute,
}
