using DivCo.Training.Config;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Unpaired;

internal sealed class UnpairedNetworks : IDisposable
{
    /// <param name="device">Device that holds all tensors.</param>
    /// <param name="type">The type of all tensors: float32 for training, float64 to check arithmetic.</param>
    public UnpairedNetworks(TrainingConfig config, ComputeDevice device, ScalarType type)
    {
        (Device, Type) = (device, type);
        var model = config.Model;
        ContentEncoder = new ContentEncoder(model);
        ContentDiscriminator = new ContentDiscriminator(ContentEncoder.Channels, ContentEncoder.Size.Shorter);
        var encoded = config.Unpaired!.Reconstruction == Reconstruction.CrossCycle;
        Discriminators = new DomainDiscriminators(model, encoded);
        ContentEncoderParameters = new FlatTensors(ContentEncoder.Parameters, device, type);
        AttributeEncoderParameters = encoded
            ? new FlatTensors(new AttributeEncoder(model).Parameters, device, type)
            : null;
        GeneratorParameters = new FlatTensors(new Generator(model).Parameters, device, type);
        DiscriminatorParameters = new FlatTensors(Discriminators.Parameters, device, type);
        ContentDiscriminatorParameters = encoded
            ? new FlatTensors(ContentDiscriminator.Parameters, device, type)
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
