using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.ClassConditional;

/// <summary>A network that generates images from latents and conditions: the task's own, or one exported from PyTorch.</summary>
internal interface IGenerator
{
    TensorLayout Parameters { get; }

    /// <summary>Layout of the state that the network keeps in addition to its parameters, such as running statistics.</summary>
    TensorLayout Statistics { get; }

    IReadOnlyList<RandomLayer> RandomLayers => [];

    /// <param name="latents">[rows, latent dim].</param>
    /// <param name="conditions">One-hot labels [rows, classes], attributes [rows, attributes], or images [rows, C, H, W].</param>
    /// <returns>Images [rows, C, H, W] in [-1, 1].</returns>
    Tensor Forward(
        IReadOnlyDictionary<string, Tensor> parameters,
        CallBuffers statistics,
        Tensor latents,
        Tensor conditions
    );
}

/// <summary>A discriminator that sees each image with its condition: the task's own, or one exported from PyTorch.</summary>
internal interface IDiscriminator
{
    TensorLayout Parameters { get; }

    /// <summary>Layout of the state that the network keeps in addition to its parameters, such as running statistics.</summary>
    TensorLayout Statistics { get; }

    IReadOnlyList<RandomLayer> RandomLayers => [];

    /// <summary>Shape of <see cref="DiscriminatorOutput.Trunk"/> for one image, [C, H, W].</summary>
    long[] TrunkShape { get; }

    /// <summary>Shapes of <see cref="Judgement.Outputs"/> for one image.</summary>
    IEnumerable<long[]> OutputShapes { get; }

    /// <summary>Runs the discriminator on a batch of images.</summary>
    /// <param name="images">[rows, C, H, W].</param>
    /// <param name="conditions">One-hot labels [rows, classes], attributes [rows, attributes], or images [rows, C, H, W].</param>
    DiscriminatorOutput Forward(
        IReadOnlyDictionary<string, Tensor> parameters,
        CallBuffers statistics,
        Tensor images,
        Tensor conditions
    );
}

/// <summary>A discriminator's output for a batch of images.</summary>
/// <param name="Trunk">The last feature maps before the logits, [rows, C, H, W], for all images. Null if the discriminator returns none.</param>
/// <param name="ForRows">
/// Judges selected images. Its argument gets a tensor with one row for each image of the batch, and returns the rows of the selected ones.
/// </param>
internal sealed record DiscriminatorOutput(Tensor? Trunk, Func<Func<Tensor, Tensor>, Judgement> ForRows);

/// <summary>A discriminator's outputs for selected images.</summary>
/// <param name="Logits">For each scale: [rows], or one map for each image.</param>
/// <param name="Outputs">Everything that the discriminator returns, in its order. The user's losses can take these.</param>
internal sealed record Judgement(IReadOnlyList<Tensor> Logits, Tensor? Trunk, IEnumerable<Tensor> Outputs);

/// <summary>The networks of the class-conditional task and their tensors.</summary>
internal sealed class ClassConditionalNetworks : IDisposable
{
    /// <param name="type">The type of all tensors: float32 for training, float64 to check arithmetic.</param>
    public ClassConditionalNetworks(
        TrainingConfig config,
        DiversityTerms terms,
        ConditionedImages dataset,
        ComputeDevice device,
        ScalarType type
    )
    {
        (Device, Type) = (device, type);
        var model = config.Model;
        Generator = model.Generator is { } generator
            ? new ExportedGenerator(generator, model, dataset.ConditionShape, device)
            : new Generator(model, (int)dataset.ConditionShape[0]);
        Discriminator = model.Discriminator is { } discriminator
            ? new ExportedDiscriminator(
                discriminator,
                model,
                dataset.ConditionShape,
                device,
                config.HasPenalty
            ).RequireFeatures(terms.NeedsTrunk(model))
            : new Discriminator(model, (int)dataset.ConditionShape[0]);
        var shapes = LossInputs.Describe(config, dataset.ConditionShape, Discriminator.OutputShapes);
        Losses = [.. config.Losses.Select(loss => ExportedLoss.Open(loss, shapes, device))];
        if (dataset is LabelledImages { Vectors: not null })
        {
            (Generator as ExportedGenerator)?.Network.RequireVectors("trial.model.generator");
            (Discriminator as ExportedDiscriminator)?.Network.RequireVectors("trial.model.discriminator");
            Array.ForEach(Losses, loss => loss.Network.RequireVectors(loss.File.Field));
        }

        Encoder =
            terms.Contrast is not null && model.Encoder is { } encoder
                ? new ExportedEncoder(encoder, model, device)
                : null;
        Heads = new FeatureHeads(model, Discriminator.TrunkShape, config.EncoderHead, Encoder?.FeatureShape);
        GeneratorParameters = Allocate(Generator.Parameters)!;
        GeneratorStatistics = Allocate(Generator.Statistics);
        DiscriminatorParameters = Allocate(Discriminator.Parameters)!;
        DiscriminatorStatistics = Allocate(Discriminator.Statistics);
        EncoderState =
        [
            .. new[] { Encoder?.Parameters, Encoder?.Statistics }
                .OfType<TensorLayout>()
                .Select(Allocate)
                .OfType<FlatTensors>(),
        ];
        FrozenHead = Allocate(Heads.Frozen);
        LatentHead = terms.EstimatesLatents ? Allocate(Heads.LatentHeadParameters) : null;
    }

    public ComputeDevice Device { get; }

    public ScalarType Type { get; }

    public IGenerator Generator { get; }

    public IDiscriminator Discriminator { get; }

    /// <summary>The network whose features the contrastive term compares. Null if the term compares features of the discriminator.</summary>
    public ExportedEncoder? Encoder { get; }

    public FeatureHeads Heads { get; }

    public ExportedLoss[] Losses { get; }

    public FlatTensors GeneratorParameters { get; }

    public FlatTensors? GeneratorStatistics { get; }

    public FlatTensors DiscriminatorParameters { get; }

    public FlatTensors? DiscriminatorStatistics { get; }

    /// <summary>Parameters and buffers of <see cref="Encoder"/>. They are never trained.</summary>
    public IReadOnlyList<FlatTensors> EncoderState { get; }

    /// <summary>Weights of the random projection of the compared features. They are never trained. Null if features aren't projected.</summary>
    public FlatTensors? FrozenHead { get; }

    /// <summary>Weights of the layer that estimates latents from the discriminator's last feature maps. Null if no loss term needs it.</summary>
    public FlatTensors? LatentHead { get; }

    public IReadOnlyList<FlatTensors> State =>
        [
            .. new[]
            {
                GeneratorParameters,
                GeneratorStatistics,
                DiscriminatorParameters,
                DiscriminatorStatistics,
                FrozenHead,
                LatentHead,
            }.OfType<FlatTensors>(),
            .. EncoderState,
        ];

    public void Dispose()
    {
        Array.ForEach(Losses, loss => loss.Dispose());
        foreach (var tensors in State)
        {
            tensors.Dispose();
        }
    }

    private FlatTensors? Allocate(TensorLayout layout) =>
        layout.Length == 0 ? null : new FlatTensors(layout, Device, Type);
}
