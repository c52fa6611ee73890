namespace DivCo.TestNetworks;

/// <summary>A U-Net with skips, instance norm and optional dropout, as in pix2pix.</summary>
public sealed class Skips : Module<Tensor, Tensor, Tensor>
{
    private readonly ModuleList<Sequential> down = [];
    private readonly ModuleList<Sequential> up = [];

    public Skips(int latentDim, int inputChannels, int channels, int width = 4, double dropout = 0)
        : base(nameof(Skips))
    {
        down.Add(Sequential(Conv2d(inputChannels + latentDim, width, 4, 2, 1), LeakyReLU(0.2)));
        down.Add(Sequential(Conv2d(width, 2 * width, 4, 2, 1), InstanceNorm2d(2 * width), LeakyReLU(0.2)));
        down.Add(Sequential(Conv2d(2 * width, 4 * width, 4, 2, 1), InstanceNorm2d(4 * width, affine: true), ReLU()));
        up.Add(
            Sequential(
                ConvTranspose2d(4 * width, 2 * width, 4, 2, 1),
                GroupNorm(2, 2 * width),
                Dropout(dropout),
                ReLU()
            )
        );
        up.Add(Sequential(ConvTranspose2d(4 * width, width, 4, 2, 1), InstanceNorm2d(width), ReLU()));
        up.Add(Sequential(ConvTranspose2d(2 * width, channels, 4, 2, 1), Tanh()));
        RegisterComponents();
    }

    public override Tensor forward(Tensor z, Tensor input)
    {
        var x = cat([input, z.unsqueeze(2).unsqueeze(3).expand(-1, -1, input.shape[2], input.shape[3])], 1);
        var skips = new Stack<Tensor>();
        foreach (var layer in down)
        {
            skips.Push(x = layer.call(x));
        }

        x = up[0].call(skips.Pop());
        return up.Skip(1).Aggregate(x, (below, layer) => layer.call(cat([below, skips.Pop()], 1)));
    }
}

/// <summary>A PatchGAN.</summary>
public sealed class Patches : Module<Tensor, Tensor, (Tensor, Tensor)>
{
    private readonly Sequential trunk;
    private readonly Conv2d head;

    public Patches(int inputChannels, int channels, int width = 4)
        : base(nameof(Patches))
    {
        trunk = Sequential(
            Conv2d(inputChannels + channels, width, 4, 2, 1),
            LeakyReLU(0.2),
            Conv2d(width, 2 * width, 4, 2, 1),
            InstanceNorm2d(2 * width),
            LeakyReLU(0.2)
        );
        head = Conv2d(2 * width, 1, 3, padding: 1);
        RegisterComponents();
    }

    public override (Tensor, Tensor) forward(Tensor x, Tensor input)
    {
        var features = trunk.call(cat([x, input], 1));
        return (head.call(features), features);
    }
}
