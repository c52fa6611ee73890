using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Losses;

/// <summary>
/// Replacements for operators such as <c>x + y</c> and <c>x * 2</c>. In TorchSharp 0.107, those create a scalar that the
/// garbage collector may free while libtorch reads it. These methods hold their scalars until libtorch returns.
/// </summary>
internal static class Arithmetic
{
    public static Tensor Plus(this Tensor x, Tensor y) => WithScalar(1, one => x.add(y, one));

    public static Tensor Plus(this Tensor x, double number) => WithScalar(-number, x.sub);

    public static Tensor Times(this Tensor x, double factor) => WithScalar(factor, x.mul);

    public static Tensor Over(this Tensor x, double divisor) => WithScalar(divisor, scalar => x.div(scalar));

    public static Tensor AtLeast(this Tensor x, double least) => WithScalar(least, x.clamp_min);

    public static Tensor AtMost(this Tensor x, double most) => WithScalar(most, x.clamp_max);

    private static Tensor WithScalar(double number, Func<Scalar, Tensor> compute)
    {
        using var scalar = number.ToScalar();
        return compute(scalar);
    }
}
