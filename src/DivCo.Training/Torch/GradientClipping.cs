using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Torch;

/// <summary>Limits the norm of a network's gradient, after the gradients of all shards were added.</summary>
internal static class GradientClipping
{
    private static readonly Scalar _epsilon = 1e-6.ToScalar();
    private static readonly Scalar _one = 1.ToScalar();

    /// <summary>
    /// Returns the gradient times min(1, limit / (norm + 1e-6)), like PyTorch's <c>clip_grad_norm_</c>. The L2 norm is computed in float64.
    /// </summary>
    /// <param name="parts">The gradient, in one or more tensors.</param>
    /// <param name="limit">The maximum norm. Null to return the gradient unchanged.</param>
    public static Tensor[] Apply(Tensor[] parts, double? limit)
    {
        if (limit is not { } largest)
        {
            return parts;
        }

        using var numerator = largest.ToScalar();
        var squares = parts.Select(part => part.to(float64)).Select(exact => (exact * exact).sum());
        var norm = squares.Aggregate(Layers.Add).sqrt();
        var factor = norm.add(_epsilon, _one).reciprocal().mul(numerator).clamp_max(_one).to(float32);
        return [.. parts.Select(part => part * factor)];
    }
}
