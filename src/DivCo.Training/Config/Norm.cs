namespace DivCo.Training.Config;

/// <summary>The normalisation between convolutions.</summary>
public enum Norm
{
    None,
    Batch,
    Instance,
}
