using TorchSharp.Modules;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace Networks;

/// <summary>A generator with batch norm, and with dropout that stays on when it draws.</summary>
public sealed class Painter : Module<Tensor, Tensor, Tensor>
{
    private readonly Embedding _labels;
    private readonly Sequential _trunk;
    private readonly ConvTranspose2d _head;

    public Painter(int latentDim, int classes, int channels)
        : base(nameof(Painter))
    {
        _labels = Embedding(classes, latentDim);
        _trunk = Sequential(Linear(latentDim, 4 * 8 * 8), Unflatten(1, [4, 8, 8]), BatchNorm2d(4), ReLU());
        _head = ConvTranspose2d(4, channels, kernel_size: 4, stride: 2, padding: 1);
        RegisterComponents();
    }

    public override Tensor forward(Tensor latents, Tensor labels)
    {
        var hidden = _trunk.call(latents + _labels.call(labels));
        return _head.call(functional.dropout(hidden, 0.3, training: true)).tanh();
    }
}

/// <summary>A generator with two mistakes: it ignores its latent, and its state lacks a random tensor.</summary>
public sealed class FlawedPainter : Module<Tensor, Tensor, Tensor>
{
    private readonly Embedding _images;
    private readonly List<Tensor> _grains;

    public FlawedPainter(int classes, int channels, int imageSize)
        : base(nameof(FlawedPainter))
    {
        _images = Embedding(classes, channels * imageSize * imageSize);
        _grains = [randn(channels, imageSize, imageSize)];
        RegisterComponents();
    }

    public override Tensor forward(Tensor latents, Tensor labels) =>
        (_images.call(labels).unflatten(1, _grains[0].shape) + _grains[0]).tanh();
}

/// <summary>A discriminator with batch norm, and with one logit for each class.</summary>
public sealed class Critic : Module<Tensor, Tensor, (Tensor, Tensor)>
{
    private readonly Sequential _trunk;
    private readonly Linear _head;

    public Critic(int classes, int channels)
        : base(nameof(Critic))
    {
        var convolution = Conv2d(channels, 4, kernel_size: 4, stride: 2, padding: 1, bias: false);
        _trunk = Sequential(convolution, BatchNorm2d(4), LeakyReLU(0.2), AvgPool2d(2), Flatten());
        _head = Linear(4 * 4 * 4, classes);
        RegisterComponents();
    }

    public override (Tensor, Tensor) forward(Tensor images, Tensor labels)
    {
        var features = _trunk.call(images);
        return (_head.call(features).gather(1, labels.unsqueeze(1)), features);
    }
}
