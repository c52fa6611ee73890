using DivCo.Training.Config;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Alternating;

/// <summary>A generator exported from PyTorch. It takes latents, latents followed by labels, or an image followed by latents.</summary>
/// <param name="condition">Shape of one condition: [classes], or [C, H, W].</param>
/// <exception cref="TrainingConfigException">The file isn't a generator for this task, or doesn't fit the trial. The message says why.</exception>
internal sealed class ExportedGenerator(string file, ModelConfig model, long[] condition, ComputeDevice device)
    : IGenerator
{
    public ExportedNetwork Network { get; } =
        ExportedNetwork.Open(
            file,
            "generator",
            model,
            device,
            inputs: InOrder(
                model,
                condition,
                ("latents", new long[] { model.LatentDim }),
                (NameOf(condition), condition)
            ),
            outputs: [("images", model.ImageSize.Shape(model.Channels))]
        );

    public TensorLayout Parameters => Network.Parameters;

    public TensorLayout Statistics => Network.Buffers;

    public IReadOnlyList<RandomLayer> RandomLayers => Network.RandomLayers;

    public Tensor Forward(
        IReadOnlyDictionary<string, Tensor> parameters,
        CallBuffers statistics,
        Tensor latents,
        Tensor conditions
    ) => Network.Call(parameters, statistics, InOrder(model, condition, latents, conditions))[0];

    /// <summary>
    /// Returns inputs in the order that is usual for PyTorch generators: latents come before labels, but after an image. Without latents, only the
    /// condition is left.
    /// </summary>
    private static T[] InOrder<T>(ModelConfig model, long[] condition, T latents, T conditions)
    {
        if (model.LatentDim == 0)
        {
            return [conditions];
        }

        return condition.Length == 1 ? [latents, conditions] : [conditions, latents];
    }

    private static string NameOf(long[] condition) => condition.Length == 1 ? "labels" : "inputs";
}

/// <summary>A discriminator exported from PyTorch. It computes logits for all rows of a call, since its layers can't be called separately.</summary>
internal sealed class ExportedDiscriminator : IDiscriminator
{
    private readonly string _start;

    /// <param name="condition">Shape of one condition: [classes], or [C, H, W].</param>
    /// <exception cref="TrainingConfigException">The file isn't a discriminator for this task, or doesn't fit the trial. The message says why.</exception>
    public ExportedDiscriminator(string file, TrainingConfig config, long[] condition, ComputeDevice device)
    {
        var model = config.Model;
        _start = $"trial.model.discriminator: {Path.GetFileName(file)} cannot be used:";
        (string, long[])[] inputs =
        [
            ("images", model.ImageSize.Shape(model.Channels)),
            (condition.Length == 1 ? "labels" : "inputs", condition),
        ];
        Network = ExportedNetwork.Open(
            file,
            "discriminator",
            model,
            device,
            inputs,
            outputs: null,
            isForR1: config.R1 > 0,
            config.Adversarial == AdversarialForm.Bce ? GraphVariant.WithLogitsBeforeSigmoid : GraphVariant.AsWritten
        );
        if (Network.Outputs.Count is not (1 or 2))
        {
            throw new TrainingConfigException(
                $"{_start} it returns {Network.Outputs.Count} tensors, but may only return logits, or logits and features; for several scales or other outputs, write a step, as docs/steps.md shows."
            );
        }

        // Least squares compares the outputs with 0 and 1, so it works on probabilities too.
        if (config.Adversarial != AdversarialForm.Lsgan && Network.SquashingNode is { } node)
        {
            throw new TrainingConfigException(
                $"{_start} {NodeOrigin.Describe(node)} turns its logits into probabilities, but adversarial: {config.Adversarial.ToString().ToLowerInvariant()} needs logits; "
                    + $"remove this {node.Operator.TrimEnd('_')} and export the network again. Only a sigmoid with adversarial: bce may stay, and only if nothing but reshapes follow it."
            );
        }
    }

    public ExportedNetwork Network { get; }

    public TensorLayout Parameters => Network.Parameters;

    public TensorLayout Statistics => Network.Buffers;

    public IReadOnlyList<RandomLayer> RandomLayers => Network.RandomLayers;

    public long[] TrunkShape => HasFeatures ? Network.FeatureShape(output: 1) : [0, 1, 1];

    private bool HasFeatures => Network.Outputs.Count == 2;

    /// <summary>Checks that the network returns features if the trial needs them. Returns this discriminator.</summary>
    /// <exception cref="TrainingConfigException">The features are missing.</exception>
    public ExportedDiscriminator RequireFeatures(bool areNeeded) =>
        HasFeatures || !areNeeded
            ? this
            : throw new TrainingConfigException(
                $"{_start} it returns no features, which the trial's objective needs; use objective: none or mode_seeking, or name the layer whose input they are, usually the last one: save_network(..., features=\"NAME\")."
            );

    public DiscriminatorOutput Forward(
        IReadOnlyDictionary<string, Tensor> parameters,
        CallBuffers statistics,
        Tensor images,
        Tensor conditions
    )
    {
        var outputs = Network.Call(parameters, statistics, images, conditions);
        var trunk = HasFeatures ? outputs[1].reshape([-1, .. TrunkShape]) : null;
        return new DiscriminatorOutput(trunk, select =>
            new(select(outputs[Network.Logits]), trunk is null ? null : select(trunk))
        );
    }
}

/// <summary>
/// An encoder exported from PyTorch, for example one pretrained on many other images. The contrastive term compares the encoder's features. The trial
/// never trains the encoder.
/// </summary>
/// <exception cref="TrainingConfigException">The file isn't an encoder for the trial's images. The message says why.</exception>
internal sealed class ExportedEncoder(string file, ModelConfig model, ComputeDevice device)
{
    public ExportedNetwork Network { get; } =
        ExportedNetwork.Open(
            file,
            "encoder",
            model with
            {
                AreDrawn = false,
            },
            device,
            inputs: [("images", model.ImageSize.Shape(model.Channels))],
            outputs: [("features", null)]
        );

    /// <summary>Shape of one image's features, [C, H, W].</summary>
    public long[] FeatureShape => Network.FeatureShape(output: 0);

    /// <param name="images">[rows, C, H, W].</param>
    /// <returns>[rows, C, H, W].</returns>
    public Tensor Features((FlatTensors? Parameters, FlatTensors? Buffers) state, Tensor images)
    {
        // The weights of a frozen encoder are all buffers.
        var parameters = state.Parameters?.Constants ?? new Dictionary<string, Tensor>();
        var outputs = Network.Call(parameters, new CallBuffers(state.Buffers, Result: null), images);
        return outputs[0].reshape([-1, .. FeatureShape]);
    }
}
