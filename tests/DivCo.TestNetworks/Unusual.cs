namespace DivCo.TestNetworks;

public enum Bend
{
    Relu,
    SoftPlus,
}

/// <summary>A generator with shared, unused and frozen parameters, buffers of several types, its own noise, and many kinds of arguments.</summary>
public sealed class Unusual : Module<Tensor, Tensor, Tensor>
{
    private readonly Embedding frozen;
    private readonly Linear first;
    private readonly Linear shared;
    private readonly Linear same;
    private readonly Linear tied;
    private readonly Linear unused;
    private readonly BatchNorm1d norm;
    private readonly Linear last;
    private readonly Parameter gain;
    private readonly Func<Tensor, Tensor> bend;
    private readonly long[] shape;
    private readonly double noise;

    public Unusual(
        string name,
        int latent_dim,
        int classes,
        int channels,
        int imageHeight,
        int imageWidth,
        int[]? sizes = null,
        double noise = 0.1,
        bool bias = true,
        Bend bend = Bend.Relu,
        string? title = null
    )
        : base(title ?? name)
    {
        var hidden = sizes?.Sum() ?? 6;
        frozen = Embedding(classes, 3);
        frozen.weight!.requires_grad = false;
        first = Linear(latent_dim + 3, hidden, bias);
        same = shared = Linear(hidden, hidden);
        tied = Linear(hidden, hidden);
        tied.weight = shared.weight;
        unused = Linear(2, 2);
        norm = BatchNorm1d(hidden);
        last = Linear(hidden, channels * imageHeight * imageWidth);
        gain = Parameter(tensor(1f));
        shape = [-1, channels, imageHeight, imageWidth];
        this.noise = noise;
        this.bend = bend == Bend.Relu ? x => x.relu() : x => x.softplus();
        register_buffer("order", randperm(hidden));
        register_buffer("mask", arange(hidden) > 0);
        RegisterComponents();
    }

    public override Tensor forward(Tensor z, Tensor y)
    {
        var x = bend(norm.call(first.call(cat([z, frozen.call(y)], 1))));
        x = tied.call(same.call(shared.call(x))).index_select(1, get_buffer("order")!) * get_buffer("mask")!;
        return (gain * last.call(training ? x + (noise * randn_like(x)) : x)).tanh().view(shape);
    }
}

/// <summary>A projection discriminator with dropout. Its spectral norm keeps a vector in a buffer, and changes it in each call.</summary>
public sealed class Spectral : Module<Tensor, Tensor, (Tensor, Tensor)>
{
    private readonly Parameter weight;
    private readonly Dropout dropout = Dropout(0.2);
    private readonly Embedding labels;

    public Spectral(int classes, int channels, int imageSize)
        : base(nameof(Spectral))
    {
        weight = Parameter(randn(8, channels * imageSize * imageSize) * 0.02);
        labels = Embedding(classes, 8);
        register_buffer("u", functional.normalize(randn(8), dim: 0));
        RegisterComponents();
    }

    public override (Tensor, Tensor) forward(Tensor x, Tensor y)
    {
        var u = get_buffer("u")!;
        Tensor v;
        using (no_grad())
        {
            v = functional.normalize(weight.t().mv(u), dim: 0);
            u.copy_(functional.normalize(weight.mv(v), dim: 0));
        }

        var features = functional.leaky_relu(functional.linear(x.flatten(1), weight / u.dot(weight.mv(v))), 0.2);
        return ((dropout.call(features) * labels.call(y)).sum(1), features);
    }
}

/// <summary>A discriminator with a frozen batch norm, as in a pretrained trunk. It adds noise to its images after some calls.</summary>
public sealed class Patient : Module<Tensor, Tensor, (Tensor, Tensor)>
{
    private readonly Linear trunk;
    private readonly BatchNorm1d norm = BatchNorm1d(4);
    private readonly Linear head = Linear(4, 1);
    private readonly Tensor calls = zeros(1);

    public Patient(int channels, int imageSize)
        : base(nameof(Patient))
    {
        trunk = Linear(channels * imageSize * imageSize, 4);
        RegisterComponents();
        norm.eval();
    }

    public override (Tensor, Tensor) forward(Tensor x, Tensor y)
    {
        var isWarm = calls.add_(1).item<float>() > 2;
        var features = norm.call(trunk.call((isWarm ? x + randn_like(x) : x).flatten(1)));
        return (head.call(features), features);
    }
}
