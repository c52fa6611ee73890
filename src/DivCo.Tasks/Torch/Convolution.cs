namespace DivCo.Tasks.Torch;

/// <summary>The parameters of convolutions and linear layers, with their initial values.</summary>
internal static class Convolution
{
    private const double WeightDeviation = 0.02;

    /// <summary>Returns weights initialised as in DCGAN (Radford et al., 2016), and biases with libtorch's default.</summary>
    /// <param name="shape">[out, in, k, k].</param>
    public static IEnumerable<TensorSpec> Parameters(string layer, params long[] shape) =>
        Create(layer, shape, outputs: shape[0]);

    /// <inheritdoc cref="Parameters" path="/summary"/>
    /// <param name="shape">[in, out, k, k].</param>
    public static IEnumerable<TensorSpec> Transposed(string layer, params long[] shape) =>
        Create(layer, shape, outputs: shape[1]);

    /// <summary>Returns weights initialised as in BicycleGAN (Zhu et al., NeurIPS 2017), xavier-normal with gain 0.02, and biases 0.</summary>
    /// <param name="shape">
    /// [out, in, k, k], [in, out, k, k] for a transposed convolution, or [out, in]. The order of in and out doesn't matter: the initial values depend
    /// only on fan-in plus fan-out.
    /// </param>
    public static IEnumerable<TensorSpec> Xavier(string layer, long[] shape, long outputs) =>
        [
            new(
                $"{layer}.weight",
                shape,
                InitialValue.Normal(
                    WeightDeviation
                        * Math.Sqrt(
                            2.0 / ((shape[0] + shape[1]) * shape.Skip(2).Aggregate(1L, (area, side) => area * side))
                        )
                )
            ),
            new($"{layer}.bias", [outputs], InitialValue.Constant(0)),
        ];

    /// <summary>Returns the parameters of the two convolutions of a residual block.</summary>
    public static IEnumerable<TensorSpec> Residual(string block, long channels) =>
        from layer in (int[])[1, 2]
        from tensor in Parameters($"{block}.layer{layer}", channels, channels, 3, 3)
        select tensor;

    /// <summary>Returns the scale and bias of a norm, one of each per channel.</summary>
    public static IEnumerable<TensorSpec> ScaleAndBias(string layer, long channels) =>
        [
            new($"{layer}.weight", [channels], InitialValue.Constant(1)),
            new($"{layer}.bias", [channels], InitialValue.Constant(0)),
        ];

    /// <summary>Returns the parameters of a linear layer, initialised with libtorch's default.</summary>
    public static IEnumerable<TensorSpec> Linear(string layer, long inputs, long outputs) =>
        Uniform(layer, outputs, inputs);

    /// <summary>Returns weights and biases, initialised with libtorch's default.</summary>
    /// <param name="shape">[out, in, k, k] or [out, in].</param>
    public static IEnumerable<TensorSpec> Uniform(string layer, params long[] shape)
    {
        var bound = InitialValue.Uniform(1 / Math.Sqrt(shape[1..].Aggregate((product, size) => product * size)));
        return [new($"{layer}.weight", shape, bound), new($"{layer}.bias", [shape[0]], bound)];
    }

    /// <summary>Returns the weights of a layer without a bias, initialised as in DCGAN.</summary>
    public static TensorSpec Weight(string layer, params long[] shape) =>
        new($"{layer}.weight", shape, InitialValue.Normal(WeightDeviation));

    // libtorch computes fan-in from the second size and the kernel, also for a transposed convolution.
    private static IEnumerable<TensorSpec> Create(string layer, long[] shape, long outputs) =>
        [
            new($"{layer}.weight", shape, InitialValue.Normal(WeightDeviation)),
            new($"{layer}.bias", [outputs], InitialValue.Uniform(1 / Math.Sqrt(shape[1] * shape[2] * shape[3]))),
        ];
}
