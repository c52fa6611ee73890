using static TorchSharp.torch.nn.functional;

namespace DivCo.TestNetworks;

/// <summary>A critic with the deviation within groups of two images, and with a classifier as its third result.</summary>
public sealed class Critic : Module<Tensor, Tensor, (Tensor, Tensor, Tensor)>
{
    private readonly Sequential trunk;
    private readonly Linear head = Linear(5, 1);
    private readonly Linear classifier;

    public Critic(int classes, int channels, int imageSize)
        : base(nameof(Critic))
    {
        trunk = Sequential(Flatten(), Linear(channels * imageSize * imageSize, 4), Tanh());
        classifier = Linear(4, classes);
        RegisterComponents();
    }

    public override (Tensor, Tensor, Tensor) forward(Tensor x, Tensor y)
    {
        var features = trunk.call(x);
        var deviation = (features.view(2, -1, 4).var(0) + 1e-4).sqrt().mean([1], true).repeat(2, 1);
        return (head.call(cat([features, deviation], 1)), features, classifier.call(features));
    }
}

/// <summary>Wasserstein's loss with its gradient penalty, an auxiliary classifier, feature matching, and a path-length penalty with a running mean.</summary>
public sealed class Penalties : Module
{
    private readonly Tensor meanLength = zeros(1);
    private readonly bool isRandom;

    public Penalties(bool isRandom = true)
        : base(nameof(Penalties))
    {
        this.isRandom = isRandom;
        RegisterComponents();
    }

    public static Tensor DiscriminatorAdversarial(Tensor realLogits, Tensor fakeLogits) => fakeLogits - realLogits;

    public static Tensor GeneratorAdversarial(Tensor fakeLogits) => -fakeLogits.mean();

    public static Tensor DiscriminatorClass(Tensor[] realOutputs, Tensor conditions) =>
        cross_entropy(realOutputs[2], conditions);

    public static Tensor DiscriminatorSlope(Tensor reals, Tensor realLogits) => Slope(realLogits, reals).square();

    public static Tensor GeneratorMatching(Tensor realFeatures, Tensor fakeFeatures) =>
        l1_loss(fakeFeatures, realFeatures.detach());

    public Tensor DiscriminatorPenalty(Critic discriminator, Tensor reals, Tensor fakes, Tensor conditions)
    {
        var share = isRandom ? rand([reals.shape[0], 1, 1, 1], device: reals.device) : tensor(0.3f);
        var mixed = ((share * reals) + ((1 - share) * fakes)).detach().requires_grad_();
        return (Slope(discriminator.call(mixed, conditions).Item1, mixed) - 1).square();
    }

    public Tensor GeneratorPathLength(Module<Tensor, Tensor, Tensor> generator, Tensor latents, Tensor conditions)
    {
        var images = generator.call(latents.requires_grad_(), conditions);
        var lengths = Slope(images * (isRandom ? randn_like(images) : images.detach()) / 32, latents);
        meanLength.add_(0.25 * (lengths.detach().mean() - meanLength));
        return (lengths - meanLength).square();
    }

    private static Tensor Slope(Tensor outputs, Tensor inputs) =>
        autograd.grad([outputs.sum()], [inputs], retain_graph: true, create_graph: true)[0].flatten(1).norm(1);
}

public enum LossFault
{
    Detached,
    Backward,
    Null,
    Throws,
    SystemRandom,
    CountsCalls,
    Trainable,
    ConstantInput,
    UnusedInput,
    SeveralOutputs,
    FreedGraph,
    NoSecondDerivative,
    KeepsResult,
    Freezes,
    Evaluates,
}

/// <summary>A loss term with one of the mistakes that users make.</summary>
public sealed class FaultyLosses : Module
{
    private readonly LossFault mistake;
    private readonly Linear head = Linear(1, 1);
    private int calls;
    private Tensor? mean;

    public FaultyLosses(LossFault mistake)
        : base(nameof(FaultyLosses))
    {
        this.mistake = mistake;
        head.weight.requires_grad = head.bias!.requires_grad = mistake == LossFault.Trainable;
        RegisterComponents();
    }

    public Tensor GeneratorSize(Tensor fakes, Module discriminator)
    {
        var size = fakes.abs().mean();
        switch (mistake)
        {
            case LossFault.Backward:
                autograd.backward(size, retain_graph: true);
                break;
            case LossFault.KeepsResult:
                mean = (size.detach() + (mean ?? 0)) / 2;
                break;
            case LossFault.Freezes:
                discriminator.parameters().First().requires_grad = false;
                break;
            case LossFault.Evaluates:
                discriminator.eval();
                break;
        }

        return mistake switch
        {
            LossFault.Detached => size.detach(),
            LossFault.Null => null!,
            LossFault.Throws => size.view(7),
            LossFault.SystemRandom => size * Random.Shared.NextDouble(),
            LossFault.CountsCalls => size * ++calls,
            LossFault.ConstantInput => Slope(size, fakes.detach()),
            LossFault.UnusedInput => Slope(size, fakes.clone()),
            LossFault.SeveralOutputs => Slope(fakes.abs(), fakes),
            LossFault.FreedGraph => size + autograd.grad([size], [fakes], create_graph: true)[0].sum(),
            LossFault.NoSecondDerivative => Slope(cdist(fakes, fakes.detach(), p: 1).sum(), fakes),
            _ => size,
        };
    }

    private static Tensor Slope(Tensor output, Tensor input) =>
        autograd.grad([output], [input], retain_graph: true, create_graph: true)[0].square().sum();
}

/// <summary>A term that changes its images in place.</summary>
public sealed class Overwriting() : Module(nameof(Overwriting))
{
    public Tensor DiscriminatorSize(Tensor reals, Tensor fakes, Tensor realLogits)
    {
        reals.detach().zero_();
        fakes.detach().zero_();
        return realLogits.square();
    }

    public Tensor GeneratorDistance(Tensor reals, Tensor fakes) => l1_loss(fakes, reals);
}

/// <summary>A term that begins after a warm-up.</summary>
public sealed class Late() : Module(nameof(Late))
{
    public Tensor GeneratorSize(Tensor fakes, int step) => step < 1000 ? tensor(0f) : fakes.abs().mean();
}

public sealed class Misnamed() : Module(nameof(Misnamed))
{
    public Tensor GradientPenalty(Tensor reals) => reals.mean();
}

public sealed class UnknownInput() : Module(nameof(UnknownInput))
{
    public Tensor GeneratorSize(Tensor pictures) => pictures.mean();
}

public sealed class WrongType() : Module(nameof(WrongType))
{
    public Tensor GeneratorSize(Judge discriminator) => zeros(1);
}

public sealed class HalfReplaced() : Module(nameof(HalfReplaced))
{
    public Tensor GeneratorAdversarial(Tensor fakeLogits) => -fakeLogits;
}
