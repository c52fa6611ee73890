namespace DivCo.TestNetworks;

/// <summary>The generator of PyTorch's DCGAN tutorial for 32 x 32 pixels, with an embedding of the label.</summary>
public sealed class Painter : Module<Tensor, Tensor, Tensor>
{
    private readonly Embedding labels;
    private readonly Sequential main;

    public Painter(long latentDim, long classes, long channels, long width = 4)
        : base(nameof(Painter))
    {
        labels = Embedding(classes, 4);
        main = Sequential(
            ConvTranspose2d(latentDim + 4, 4 * width, 4, 1, 0, bias: false),
            BatchNorm2d(4 * width),
            ReLU(inplace: true),
            ConvTranspose2d(4 * width, 2 * width, 4, 2, 1, bias: false),
            BatchNorm2d(2 * width),
            ReLU(inplace: true),
            ConvTranspose2d(2 * width, width, 4, 2, 1, bias: false),
            BatchNorm2d(width),
            ReLU(inplace: true),
            ConvTranspose2d(width, channels, 4, 2, 1, bias: false),
            Tanh()
        );
        RegisterComponents();
    }

    public override Tensor forward(Tensor z, Tensor y) =>
        main.call(cat([z, labels.call(y)], 1).unsqueeze(2).unsqueeze(3));
}

/// <summary>Its discriminator, which gets the label as one more channel.</summary>
public sealed class Judge : Module<Tensor, Tensor, (Tensor, Tensor)>
{
    private readonly Embedding labels;
    private readonly Sequential trunk;
    private readonly Conv2d head;

    public Judge(long classes, long channels, long imageSize, long width = 4)
        : base(nameof(Judge))
    {
        labels = Embedding(classes, imageSize * imageSize);
        trunk = Sequential(
            Conv2d(channels + 1, width, 4, 2, 1, bias: false),
            LeakyReLU(0.2, inplace: true),
            Conv2d(width, 2 * width, 4, 2, 1, bias: false),
            BatchNorm2d(2 * width),
            LeakyReLU(0.2, inplace: true),
            Conv2d(2 * width, 4 * width, 4, 2, 1, bias: false),
            BatchNorm2d(4 * width),
            LeakyReLU(0.2, inplace: true)
        );
        head = Conv2d(4 * width, 1, 4, 1, 0, bias: false);
        RegisterComponents();
    }

    public override (Tensor, Tensor) forward(Tensor x, Tensor y)
    {
        var features = trunk.call(cat([x, labels.call(y).view(-1, 1, x.shape[2], x.shape[3])], 1));
        return (head.call(features).squeeze(), features);
    }
}
