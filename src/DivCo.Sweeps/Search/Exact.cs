namespace DivCo.Sweeps.Search;

/// <summary>
/// Logarithm, exponential and normal distribution that give the same bits on every machine, because they use only + - × ÷ √.
/// The system's math library gives different bits on different machines, so another server couldn't repeat a search exactly.
/// </summary>
public static class Exact
{
    private const double Ln2High = 6.93147180369123816490e-01,
        Ln2Low = 1.90821492927058770002e-10,
        HalfRoot = 0.70710678118654752440;
    internal const double RootTwoPi = 2.50662827463100050242;
    private const int ExponentBias = 1023,
        MantissaBits = 52;

    /// <summary>Returns e^x. For x below -700, where e^x is close to the smallest double, returns 0.</summary>
    public static double Exp(double x)
    {
        if (!(x > -700))
        {
            return double.IsNaN(x) ? x : 0;
        }

        if (x > 709)
        {
            return double.PositiveInfinity;
        }

        // x = k ln 2 + r with |r| at most ln 2 / 2. The loop sums the series of e^r.
        var k = Math.Floor((x / (Ln2High + Ln2Low)) + 0.5);
        var r = x - (k * Ln2High) - (k * Ln2Low);
        var sum = 1.0;
        for (var n = 14; n >= 1; n--)
        {
            sum = 1 + (r * sum / n);
        }

        return sum * BitConverter.Int64BitsToDouble(((long)k + ExponentBias) << MantissaBits);
    }

    /// <summary>Returns the natural logarithm of a positive number. Denormal numbers aren't supported.</summary>
    public static double Ln(double x)
    {
        if (!(x > 0) || double.IsInfinity(x))
        {
            return x switch
            {
                0 => double.NegativeInfinity,
                > 0 => x,
                _ => double.NaN,
            };
        }

        // x = m 2^k with m in [√½, √2). The loop sums the series of ln m in (m - 1) / (m + 1).
        var bits = BitConverter.DoubleToInt64Bits(x);
        var k = (bits >> MantissaBits) - ExponentBias + 1;
        var m = BitConverter.Int64BitsToDouble(
            (bits & ((1L << MantissaBits) - 1)) | ((ExponentBias - 1L) << MantissaBits)
        );
        if (m < HalfRoot)
        {
            m = 2 * m;
            k = k - 1;
        }

        var s = (m - 1) / (m + 1);
        var square = s * s;
        var sum = 0.0;
        for (var n = 23; n >= 1; n -= 2)
        {
            sum = (sum * square) + (1.0 / n);
        }

        return (k * Ln2High) + ((2 * s * sum) + (k * Ln2Low));
    }

    /// <summary>Returns the density of the standard normal distribution at x.</summary>
    public static double Density(double x) => Exp(-0.5 * x * x) / RootTwoPi;

    /// <summary>Returns the share of the standard normal distribution below x. It's as accurate in the tails as in the middle.</summary>
    public static double Normal(double x)
    {
        if (x > 0)
        {
            return 1 - Normal(-x);
        }

        if (x < -3)
        {
            // Continued fraction of the tail.
            var tail = -x;
            for (var n = 50; n >= 1; n--)
            {
                tail = -x + (n / tail);
            }

            return Density(x) / tail;
        }

        var term = x;
        var sum = x;
        for (var n = 3; Math.Abs(term) > 1e-18 * Math.Abs(sum); n += 2)
        {
            term *= x * x / n;
            sum += term;
        }

        return 0.5 + (sum * Density(x));
    }

    /// <summary>
    /// Returns the p-quantile of the standard normal distribution: the x for which <see cref="Normal"/> returns p. p must be
    /// between 1e-300 and 1 - 1e-16.
    /// </summary>
    public static double Quantile(double p)
    {
        if (p > 0.5)
        {
            return -Quantile(1 - p);
        }

        // Apply Newton's method to ln(Normal(x)), which is concave. The method starts below the solution, so it doesn't overshoot.
        var target = Ln(p);
        var x = -Math.Sqrt(-2 * target);
        for (var turn = 0; turn < 60; turn++)
        {
            var share = Normal(x);
            var step = (Ln(share) - target) * share / Density(x);
            x -= step;
            if (Math.Abs(step) < 1e-15 * (1 + Math.Abs(x)))
            {
                break;
            }
        }

        return x;
    }
}
