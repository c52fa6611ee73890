using static TorchSharp.torch;

namespace DivCo.Losses;

/// <summary>The distributions of the latent augmentation. Use them inside a <see cref="FormulaScope"/>.</summary>
internal static class Draw
{
    /// <summary>The inverse of erf is infinite at 1, and float32 can still tell this number from 1.</summary>
    private const double LargestErf = 1 - 1e-7;

    public static Tensor Uniform(double low, double high, Tensor like, Generator? random) =>
        rand(like.shape, like.dtype, like.device, generator: random).Times(high - low).Plus(low);

    /// <summary>Draws from N(0, 1) without the interval (low, high). Rejection would take longer, the wider that is.</summary>
    public static Tensor NormalOutside(Tensor low, Tensor high, Generator? random)
    {
        // erf(x / √2) of a normal x is uniform in (-1, 1). So draw a uniform number that skips the gap, and invert it.
        var start = low.Over(Math.Sqrt(2)).erf();
        var gap = high.Over(Math.Sqrt(2)).erf() - start;
        var uniform = (Uniform(0, 1, like: low, random) * (-gap).Plus(2)).Plus(-1);
        var isBelow = uniform.lt(start);
        var outside = where(isBelow, uniform, uniform.Plus(gap));
        var normal = outside.AtLeast(-LargestErf).AtMost(LargestErf).erfinv().Times(Math.Sqrt(2));

        // In the tails, rounding can move a number into the interval.
        return where(isBelow, minimum(normal, low), maximum(normal, high));
    }
}
