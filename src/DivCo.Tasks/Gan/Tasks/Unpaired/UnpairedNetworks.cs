using DivCo.Tasks.Torch;

namespace DivCo.Tasks.Gan.Unpaired;

internal sealed class UnpairedNetworks
{
    public UnpairedNetworks(GanTask task)
    {
        var model = task.Config.Model;
        var encoded = task.Config.Unpaired!.EncodesAttributes;
        ContentEncoder = new ContentEncoder(model);
        ContentDiscriminator = new ContentDiscriminator(ContentEncoder.Channels, ContentEncoder.Size.Shorter);
        Discriminators = new DomainDiscriminators(model, encoded);
        ContentEncoderParameters = task.Allocate(ContentEncoder.Parameters);
        AttributeEncoderParameters = encoded ? task.Allocate(new AttributeEncoder(model).Parameters) : null;
        GeneratorParameters = task.Allocate(new Generator(model).Parameters);
        DiscriminatorParameters = task.Allocate(Discriminators.Parameters);
        ContentDiscriminatorParameters = encoded ? task.Allocate(ContentDiscriminator.Parameters) : null;
    }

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
}
