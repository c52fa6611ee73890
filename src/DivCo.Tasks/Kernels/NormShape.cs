namespace DivCo.Tasks.Kernels;

/// <summary>
/// A norm of values [groups, pixels, channels], each group of which has its own statistics. Instance norm has a group for each image, and batch norm
/// has only one.
/// </summary>
/// <param name="JoinsChannels">True if all channels of a group share one mean and one variance, as in layer norm.</param>
/// <param name="Slope">The slope of the leaky ReLU that follows: 0 for a ReLU, and 1 for none.</param>
internal readonly record struct NormShape(int Groups, int Pixels, int Channels, bool JoinsChannels, float Slope)
{
    public const double Epsilon = 1e-5;

    /// <summary>Number of means, and of variances, of a group.</summary>
    public int Statistics => JoinsChannels ? 1 : Channels;

    /// <summary>Number of values of a group.</summary>
    public nint GroupLength => (nint)Pixels * Channels;
}

/// <summary>The addresses of a norm's tensors, which its forward pass and its backward pass share.</summary>
internal readonly unsafe struct NormTensors
{
    public float* Input { get; init; }

    /// <summary>A row for each group, and a column for each channel. Its start is null for no scales.</summary>
    public Planes Scales { get; init; }

    /// <summary>Like <see cref="Scales"/>.</summary>
    public Planes Shifts { get; init; }

    /// <summary>[groups, statistics]. The forward pass writes them.</summary>
    public float* Means { get; init; }

    /// <summary>The biased variances, like <see cref="Means"/>.</summary>
    public float* Variances { get; init; }
}

/// <summary>The addresses of the gradients in a norm's backward pass. It reads the first, and writes the others.</summary>
internal readonly unsafe struct NormGradients
{
    public float* Output { get; init; }

    public float* Input { get; init; }

    /// <summary>[groups, channels], even if the groups share their scales or have none.</summary>
    public float* Scales { get; init; }

    /// <summary>Like <see cref="Scales"/>.</summary>
    public float* Shifts { get; init; }
}
