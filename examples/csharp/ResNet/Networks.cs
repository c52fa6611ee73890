// A ResNet GAN with a projection discriminator (Miyato and Koyama, ICLR 2018), for square images whose side is a multiple of 8.
using TorchSharp.Modules;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;
using static TorchSharp.torch.nn.functional;

namespace ResNet;

/// <summary>The generator: three residual blocks, which each double the size.</summary>
public sealed class ResNetGenerator : Module<Tensor, Tensor, Tensor>
{
    private readonly Linear first;
    private readonly ModuleList<UpBlock> blocks;
    private readonly Sequential last;
    private readonly long side;

    public ResNetGenerator(int latentDim, int classes, int channels, int imageSize, int width = 64)
        : base(nameof(ResNetGenerator))
    {
        side = imageSize / 8;
        first = Linear(latentDim, width * side * side);
        blocks = [new(width, classes), new(width, classes), new(width, classes)];
        last = Sequential(BatchNorm2d(width), ReLU(), Conv2d(width, channels, 3, padding: 1), Tanh());
        RegisterComponents();
    }

    public override Tensor forward(Tensor latents, Tensor labels)
    {
        var start = first.call(latents).view(latents.shape[0], -1, side, side);
        return last.call(blocks.Aggregate(start, (x, block) => block.call(x, labels)));
    }
}

/// <summary>The discriminator. Its logit includes the inner product of the features with a vector of the class.</summary>
public sealed class ProjectionCritic : Module<Tensor, Tensor, (Tensor Logits, Tensor Features)>
{
    private readonly Sequential trunk;
    private readonly SpectralWeight head;
    private readonly SpectralWeight classVectors;
    private readonly SpectralWeight classifier;

    public ProjectionCritic(int classes, int channels, int width = 64)
        : base(nameof(ProjectionCritic))
    {
        trunk = Sequential(
            new DownBlock(channels, width),
            ReLU(),
            new DownBlock(width, width),
            ReLU(),
            new DownBlock(width, width),
            ReLU()
        );
        head = new(1, width);
        classVectors = new(classes, width);
        classifier = new(classes, width);
        RegisterComponents();
    }

    public override (Tensor Logits, Tensor Features) forward(Tensor images, Tensor labels)
    {
        var features = trunk.call(images);
        var directions = head.Normalize() + classVectors.Normalize().index_select(0, labels);
        return ((Pool(features) * directions).sum(1), features);
    }

    /// <summary>Returns a logit for each class. Only the loss terms call it.</summary>
    public Tensor Classify(Tensor features) => linear(Pool(features), classifier.Normalize());

    private static Tensor Pool(Tensor features) => features.sum([2, 3]);
}

internal sealed class UpBlock : Module<Tensor, Tensor, Tensor>
{
    private readonly ClassNorm norm1;
    private readonly Conv2d conv1;
    private readonly ClassNorm norm2;
    private readonly Conv2d conv2;

    public UpBlock(int width, int classes)
        : base(nameof(UpBlock))
    {
        norm1 = new(width, classes);
        conv1 = Conv2d(width, width, 3, padding: 1);
        norm2 = new(width, classes);
        conv2 = Conv2d(width, width, 3, padding: 1);
        RegisterComponents();
    }

    public override Tensor forward(Tensor x, Tensor labels)
    {
        var branch = conv1.call(Enlarge(norm1.call(x, labels).relu()));
        return Enlarge(x) + conv2.call(norm2.call(branch, labels).relu());
    }

    private static Tensor Enlarge(Tensor x) => interpolate(x, scale_factor: [2, 2]);
}

internal sealed class DownBlock : Module<Tensor, Tensor>
{
    private readonly Sequential branch;
    private readonly Sequential shortcut;

    public DownBlock(int inputs, int outputs)
        : base(nameof(DownBlock))
    {
        branch = Sequential(
            new SpectralConv(inputs, outputs, 3),
            ReLU(),
            new SpectralConv(outputs, outputs, 3),
            AvgPool2d(2)
        );
        shortcut = Sequential(AvgPool2d(2), new SpectralConv(inputs, outputs, 1));
        RegisterComponents();
    }

    public override Tensor forward(Tensor x) => branch.call(x) + shortcut.call(x);
}
