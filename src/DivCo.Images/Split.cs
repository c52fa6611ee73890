namespace DivCo.Images;

/// <summary>The two parts of a data set.</summary>
public enum Split
{
    /// <summary>Training images.</summary>
    Train,

    /// <summary>Test images: used only for evaluation, never for training.</summary>
    Test,
}
