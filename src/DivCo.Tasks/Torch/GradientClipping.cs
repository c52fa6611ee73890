using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>Limits the norm of a network's gradient, after the gradients of all shards were added.</summary>
internal static class GradientClipping
{
    private const double Epsilon = 1e-6;

    /// <summary>Multiplies the gradient in place by min(1, limit / (norm + 1e-6)), like PyTorch's <c>clip_grad_norm_</c>.</summary>
    /// <param name="parts">The gradient in one or more tensors, each with the sum of its squares.</param>
    /// <param name="limit">The maximum L2 norm. Null to leave the gradient unchanged.</param>
    public static void Apply(IReadOnlyList<(Tensor Values, Tensor Square)> parts, double? limit)
    {
        if (limit is not { } largest)
        {
            return;
        }

        var norm = parts.Select(part => part.Square.to(float64)).Aggregate(add).sqrt();
        var factor = (norm + Epsilon).reciprocal().mul(largest).clamp_max(1).to(float32);
        foreach (var (values, _) in parts)
        {
            values.mul_(factor);
        }
    }
}
