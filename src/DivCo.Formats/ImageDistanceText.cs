namespace DivCo.Formats;

/// <summary>The default metric, as tables and pages show it.</summary>
public static class ImageDistanceText
{
    /// <summary>Formats an image distance with two decimals, because the third one is noise.</summary>
    public static string Format(double value)
    {
        var rounded = Math.Round(value, 2, MidpointRounding.AwayFromZero);
        return (rounded + 0.0).ToString("0.00"); // adding 0 turns -0 into 0
    }
}
