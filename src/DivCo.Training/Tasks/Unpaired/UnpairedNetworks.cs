using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Unpaired;

internal sealed class UnpairedNetworks : IDisposable
{
    /// <param name="device">Device that holds all tensors.</param>
    /// <param name="type">The type of all tensors: float32 for training, float64 to check arithmetic.</param>
    /// <exception cref="TrainingConfigException">The size or channels of the data set's images differ from the model's.</exception>
    public UnpairedNetworks(TrainingConfig config, Dataset dataset, ComputeDevice device, ScalarType type)
    {
        (Device, Type) = (device, type);
        var model = config.Model;
        if (dataset.ImageSize != model.ImageSize || dataset.Channels != model.Channels)
        {
            throw new TrainingConfigException(
                $"trial.model: image_size {model.ImageSize} and channels {model.Channels} don't match data set {dataset.Name}, "
                    + $"which was opened with {dataset.ImageSize} and {dataset.Channels}; use the same values for both."
            );
        }

        ContentEncoder = new ContentEncoder(model);
        ContentDiscriminator = new ContentDiscriminator(ContentEncoder.Channels, ContentEncoder.Side);
        var encoded = config.Unpaired!.Reconstruction == Reconstruction.CrossCycle;
        Discriminators = new DomainDiscriminators(model, encoded);
        ContentEncoderParameters = InitialWeights.Create(ContentEncoder.Parameters, config.Seed, device, type);
        AttributeEncoderParameters = encoded
            ? InitialWeights.Create(new AttributeEncoder(model).Parameters, config.Seed, device, type)
            : null;
        GeneratorParameters = InitialWeights.Create(new Generator(model).Parameters, config.Seed, device, type);
        DiscriminatorParameters = InitialWeights.Create(Discriminators.Parameters, config.Seed, device, type);
        ContentDiscriminatorParameters = encoded
            ? InitialWeights.Create(ContentDiscriminator.Parameters, config.Seed, device, type)
            : null;
    }

    public ComputeDevice Device { get; }

    public ScalarType Type { get; }

    public ContentEncoder ContentEncoder { get; }

    public ContentDiscriminator ContentDiscriminator { get; }

    public DomainDiscriminators Discriminators { get; }

    public FlatTensors ContentEncoderParameters { get; }

    /// <summary>Parameters of the attribute encoder. Null with cycle reconstruction, which doesn't use this network.</summary>
    public FlatTensors? AttributeEncoderParameters { get; }

    public FlatTensors GeneratorParameters { get; }

    public FlatTensors DiscriminatorParameters { get; }

    /// <summary>Parameters of the content discriminator. Null with cycle reconstruction, which doesn't use this network.</summary>
    public FlatTensors? ContentDiscriminatorParameters { get; }

    public IReadOnlyList<FlatTensors> State =>
        [
            .. new[]
            {
                ContentEncoderParameters,
                AttributeEncoderParameters,
                GeneratorParameters,
                DiscriminatorParameters,
                ContentDiscriminatorParameters,
            }.OfType<FlatTensors>(),
        ];

    public void Dispose()
    {
        foreach (var tensors in State)
        {
            tensors.Dispose();
        }
    }
}
