namespace DivCo.Sweeps.Settings;

/// <summary>The normalisation between convolutions.</summary>
public enum Norm
{
    None,
    Batch,
    Instance,
}
