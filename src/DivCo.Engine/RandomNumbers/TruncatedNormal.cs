namespace DivCo.Engine.RandomNumbers;

/// <summary>
/// The standard normal distribution without the values between q - R and q + R. Quantiles below and above this gap are computed separately, so they
/// are precise even if q is far from 0.
/// </summary>
/// <param name="query">q, the centre of the excluded interval.</param>
/// <param name="radius">R.</param>
public readonly struct TruncatedNormal(float query, double radius)
{
    private readonly double _below = NormalDistribution.Cdf(query - radius);
    private readonly double _above = NormalDistribution.Cdf(-query - radius);

    /// <summary>
    /// Returns the quantile at <paramref name="u"/>. Unlike rejection sampling, this takes one uniform number and the same time for any q and R.
    /// </summary>
    /// <param name="u">In (0, 1).</param>
    /// <returns>A value whose distance to q is at least R, even after rounding to float32.</returns>
    public float Quantile(double u)
    {
        var v = u * (_below + _above);
        return v < _below
            ? RoundDown(Math.Min(NormalDistribution.Quantile(v), query - radius))
            : RoundUp(Math.Max(-NormalDistribution.Quantile(_below + _above - v), query + radius));
    }

    private float RoundDown(double value)
    {
        var rounded = (float)value;
        return (double)query - rounded < radius ? float.BitDecrement(rounded) : rounded;
    }

    private float RoundUp(double value)
    {
        var rounded = (float)value;
        return (double)rounded - query < radius ? float.BitIncrement(rounded) : rounded;
    }
}
