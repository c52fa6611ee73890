using DivCo.Sweeps.Settings;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace DivCo.Tasks.Torch;

/// <summary>
/// The normalisation layers of a network in one call. In training, batch norm writes the call's mean and unbiased variance to
/// <paramref name="statistics"/> (momentum 1). It keeps no state itself, because running statistics change only when an update is applied.
/// </summary>
/// <param name="statistics">
/// The tensors LAYER.running_mean and LAYER.running_var. Written in training, read in evaluation. Null if the norm has none.
/// </param>
internal sealed class NormLayers(Norm norm, FlatTensors? statistics, bool training)
{
    private const double Epsilon = 1e-5;

    public NormLayers(Norm norm, CallBuffers statistics)
        : this(norm, statistics.Result ?? statistics.Kept, training: statistics.Result is not null) { }

    /// <summary>Returns the scale and bias of a normalisation layer. Empty if there is no normalisation.</summary>
    public static IEnumerable<TensorSpec> Parameters(Norm norm, string layer, long channels) =>
        norm switch
        {
            Norm.None => [],
            Norm.Batch or Norm.Instance => Convolution.ScaleAndBias(layer, channels),
        };

    /// <summary>Returns the running mean and variance of a batch norm layer. Empty for other norms.</summary>
    public static IEnumerable<TensorSpec> Statistics(Norm norm, string layer, long channels) =>
        norm != Norm.Batch
            ? []
            :
            [
                new($"{layer}.running_mean", [channels], InitialValue.Constant(0)),
                new($"{layer}.running_var", [channels], InitialValue.Constant(1)),
            ];

    public Tensor Apply(string layer, IReadOnlyDictionary<string, Tensor> parameters, Tensor x) =>
        norm switch
        {
            Norm.None => x,
            Norm.Instance => LayerWatch.Note(
                layer,
                Instance(x, parameters[$"{layer}.weight"], parameters[$"{layer}.bias"])
            ),
            Norm.Batch => Batch(layer, parameters, x),
        };

    /// <summary>
    /// Normalises each channel of each image, then applies a scale and a bias per channel. The result is the same as that of libtorch's
    /// <c>instance_norm</c>, which needs six times as many operators to repeat the parameters.
    /// </summary>
    private static Tensor Instance(Tensor x, Tensor weight, Tensor bias)
    {
        var rows = x.shape[0];
        var channels = x.shape[1];

        // libtorch needs memory for running statistics, although they aren't used here.
        using var mean = weight.new_empty(rows * channels);
        using var variance = weight.new_empty(rows * channels);
        return functional
            .batch_norm(
                x.reshape(1, rows * channels, x.shape[2], x.shape[3]),
                mean,
                variance,
                Layers.Repeat(weight, rows),
                Layers.Repeat(bias, rows),
                training: true,
                momentum: 0,
                Epsilon
            )
            .view(x.shape);
    }

    private Tensor Batch(string layer, IReadOnlyDictionary<string, Tensor> parameters, Tensor x)
    {
        var mean = statistics!.Constants[$"{layer}.running_mean"];
        var variance = statistics.Constants[$"{layer}.running_var"];
        if (!statistics.Layout.Tensors.Any(tensor => tensor.Update == StateUpdate.Sum))
        {
            return Batch(layer, parameters, x, mean, variance);
        }

        // Use copies: other layers write to the same buffer, and autograd would treat that as a change to the tensors saved for the backward pass.
        var ownMean = mean.clone();
        var ownVariance = variance.clone();
        var normalised = Batch(layer, parameters, x, ownMean, ownVariance);
        using var _ = no_grad();
        mean.copy_(ownMean);
        variance.copy_(ownVariance);
        return normalised;
    }

    private Tensor Batch(
        string layer,
        IReadOnlyDictionary<string, Tensor> parameters,
        Tensor x,
        Tensor mean,
        Tensor variance
    )
    {
        var weight = parameters[$"{layer}.weight"];
        var bias = parameters[$"{layer}.bias"];
        var normalised = functional.batch_norm(x, mean, variance, weight, bias, training, momentum: 1, Epsilon);
        LayerWatch.Note(layer, variance, "variance");
        return LayerWatch.Note(layer, normalised);
    }
}
