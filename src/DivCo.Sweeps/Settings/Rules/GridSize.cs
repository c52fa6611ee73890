using DivCo.Api.V1;

namespace DivCo.Sweeps.Settings;

/// <summary>Number of trials of a complete grid search.</summary>
public static class GridSize
{
    /// <summary>
    /// Returns the number of combinations of all listed values, at most <see cref="long.MaxValue"/>. A parameter without values counts as
    /// one value.
    /// </summary>
    public static long Compute(SweepSpec spec)
    {
        var size = 1L;
        foreach (var parameter in spec.Parameters.Values)
        {
            var count = Math.Max(1, parameter.Values.Count);
            size = size > long.MaxValue / count ? long.MaxValue : size * count;
        }

        return size;
    }
}
