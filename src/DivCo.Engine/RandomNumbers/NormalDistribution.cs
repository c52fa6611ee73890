using MathNet.Numerics;

namespace DivCo.Engine.RandomNumbers;

/// <summary>
/// The standard normal distribution in float64. In the lower tail, it's more precise than libtorch's <c>ndtr</c>: the relative error is only a few
/// ulps. For the upper tail, use the symmetry: the probability of values above x is <c>Cdf(-x)</c>.
/// </summary>
public static class NormalDistribution
{
    private const double Sqrt2 = 1.4142135623730950488;

    public static double Cdf(double x) => 0.5 * SpecialFunctions.Erfc(-x / Sqrt2);

    /// <summary>Returns the value below which the share <paramref name="p"/> of the distribution lies.</summary>
    /// <param name="p">In (0, 1).</param>
    public static double Quantile(double p) => -Sqrt2 * SpecialFunctions.ErfcInv(2 * p);

    /// <summary>Draws numbers from N(0, 1), rounded to float32, by inverting the distribution function.</summary>
    public static void Draw(PhiloxSequence stream, int time, int sample, int index, Span<float> destination)
    {
        using var uniforms = new UniformBuffer(stream, time, sample, index, destination.Length);
        for (var i = 0; i < destination.Length; i++)
        {
            destination[i] = (float)Quantile(uniforms.Values[i]);
        }
    }
}
