// Two ordinary TorchSharp modules, which know nothing about divco. It fills in latentDim, inputChannels and channels.
using TorchSharp.Modules;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace OwnNetworks;

/// <summary>The generator: a U-Net that turns latents and input images into images from -1 to 1.</summary>
public sealed class UNet : Module<Tensor, Tensor, Tensor>
{
    private readonly Sequential _down1;
    private readonly Sequential _down2;
    private readonly Sequential _middle;
    private readonly Sequential _up2;
    private readonly Sequential _up1;

    public UNet(int latentDim, int inputChannels, int channels, int width = 16)
        : base(nameof(UNet))
    {
        _down1 = Sequential(Conv2d(inputChannels, width, 4, 2, 1), LeakyReLU(0.2));
        _down2 = Sequential(Conv2d(width, 2 * width, 4, 2, 1), GroupNorm(4, 2 * width), LeakyReLU(0.2));
        _middle = Sequential(Conv2d((2 * width) + latentDim, 2 * width, 3, padding: 1), ReLU());
        _up2 = Sequential(ConvTranspose2d(4 * width, width, 4, 2, 1), ReLU());
        _up1 = Sequential(ConvTranspose2d(2 * width, channels, 4, 2, 1), Tanh());
        RegisterComponents();
    }

    public override Tensor forward(Tensor latents, Tensor inputs)
    {
        var half = _down1.call(inputs);
        var quarter = _down2.call(half);
        var style = latents.unsqueeze(2).unsqueeze(3).expand(-1, -1, quarter.shape[2], quarter.shape[3]);
        var x = _middle.call(cat([quarter, style], 1));
        x = _up2.call(cat([x, quarter], 1));
        return _up1.call(cat([x, half], 1));
    }
}

/// <summary>The discriminator: a logit for each patch of an image, and the features that DivCo's loss compares.</summary>
public sealed class PatchCritic : Module<Tensor, Tensor, (Tensor Logits, Tensor Features)>
{
    private readonly Sequential _trunk;
    private readonly Conv2d _head;

    public PatchCritic(int inputChannels, int channels, int width = 16)
        : base(nameof(PatchCritic))
    {
        _trunk = Sequential(
            Conv2d(inputChannels + channels, width, 4, 2, 1),
            LeakyReLU(0.2),
            Conv2d(width, 2 * width, 4, 2, 1),
            LeakyReLU(0.2)
        );
        _head = Conv2d(2 * width, 1, 3, padding: 1);
        RegisterComponents();
    }

    public override (Tensor Logits, Tensor Features) forward(Tensor images, Tensor inputs)
    {
        var features = _trunk.call(cat([images, inputs], 1));
        return (_head.call(features), features);
    }
}
