using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Torch;

/// <summary>Limits the norm of the whole gradient, after the gradients of all shards were added.</summary>
internal static class GradientClipping
{
    private static readonly Scalar _epsilon = 1e-6.ToScalar();
    private static readonly Scalar _one = 1.ToScalar();

    /// <summary>
    /// Returns the gradient times min(1, limit / (norm + 1e-6)), like PyTorch's <c>clip_grad_norm_</c>. The L2 norm is computed in float64.
    /// </summary>
    /// <param name="limit">The maximum norm. Null to return the gradient unchanged.</param>
    public static Tensor Apply(Tensor gradient, double? limit)
    {
        if (limit is not { } largest)
        {
            return gradient;
        }

        using var numerator = largest.ToScalar();
        var exact = gradient.to(float64);
        var norm = (exact * exact).sum().sqrt();
        return gradient * norm.add(_epsilon, _one).reciprocal().mul(numerator).clamp_max(_one).to(float32);
    }
}
