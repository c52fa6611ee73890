namespace DivCo.Sweeps.Settings;

/// <summary>The curve along which a learning rate falls.</summary>
public enum DecayCurve
{
    Constant,
    Linear,
    Cosine,
    Exponential,
}
