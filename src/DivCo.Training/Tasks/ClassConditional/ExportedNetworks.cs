using DivCo.Training.Config;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.ClassConditional;

/// <summary>A generator exported from PyTorch. It takes latents followed by labels, or an image followed by latents.</summary>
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

    public IReadOnlyList<DropoutLayer> Dropouts => Network.Dropouts;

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
/// <param name="condition">Shape of one condition: [classes], or [C, H, W].</param>
/// <exception cref="TrainingConfigException">The file isn't a discriminator for this task, or doesn't fit the trial. The message says why.</exception>
internal sealed class ExportedDiscriminator(
    string file,
    ModelConfig model,
    long[] condition,
    ComputeDevice device,
    bool isForR1
) : IDiscriminator
{
    public ExportedNetwork Network { get; } =
        ExportedNetwork.Open(
            file,
            "discriminator",
            model,
            device,
            inputs:
            [
                ("images", model.ImageSize.Shape(model.Channels)),
                (condition.Length == 1 ? "labels" : "inputs", condition),
            ],
            outputs: [("logits", null), ("features", null)],
            isForR1
        );

    public TensorLayout Parameters => Network.Parameters;

    public TensorLayout Statistics => Network.Buffers;

    public IReadOnlyList<DropoutLayer> Dropouts => Network.Dropouts;

    public long[] TrunkShape => Network.FeatureShape(output: 1);

    public DiscriminatorOutput Forward(
        IReadOnlyDictionary<string, Tensor> parameters,
        CallBuffers statistics,
        Tensor images,
        Tensor conditions
    )
    {
        var outputs = Network.Call(parameters, statistics, images, conditions);
        var (logits, trunk) = (outputs[0], outputs[1].reshape([-1, .. TrunkShape]));
        return new DiscriminatorOutput(trunk, select => (select(logits), select(trunk)));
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

    public TensorLayout Parameters => Network.Parameters;

    public TensorLayout Statistics => Network.Buffers;

    /// <summary>Shape of one image's features, [C, H, W].</summary>
    public long[] FeatureShape => Network.FeatureShape(output: 0);

    /// <param name="state">Parameters, followed by buffers if the network has any.</param>
    /// <param name="images">[rows, C, H, W].</param>
    /// <returns>[rows, C, H, W].</returns>
    public Tensor Features(IReadOnlyList<FlatTensors> state, Tensor images) =>
        Network
            .Call(state[0].Constants, new CallBuffers(state.ElementAtOrDefault(1), Result: null), images)[0]
            .reshape([-1, .. FeatureShape]);
}
