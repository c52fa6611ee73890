namespace DivCo.Training.Tasks.Exported;

/// <summary>The purpose of an exported file. It decides how much of the file is tested.</summary>
public enum NetworkUse
{
    /// <summary>Gradients pass through the network.</summary>
    Training,

    /// <summary>A metric, or a network that gives features for one. It only runs forward, in evaluation mode.</summary>
    Evaluation,

    /// <summary>A checkpoint's copy, for samples. Its parameters are zeros, so its results aren't checked: spectral norm divides by zero then.</summary>
    Outline,
}
