namespace DivCo.TestNetworks;

public enum Secret
{
    Nothing,
    ChanceBehindZero,
    ChanceBehindSaturation,
    ListedTensor,
    NormRemovesLatent,
    MixesAfterEval,
    NotFinite,
    LateChange,
    Dropout,
    FixedRows,
}

/// <summary>A generator with something that its first weights, two rows, or an object with the same seed wouldn't show.</summary>
public sealed class Secretive : Module<Tensor, Tensor, Tensor>
{
    private readonly Secret secret;
    private readonly Linear body;
    private readonly Conv2d planes;
    private readonly Parameter strength = Parameter(zeros(1));
    private readonly List<Tensor> grains = [randn(1024)];
    private int calls;

    public Secretive(int latentDim, Secret secret)
        : base(nameof(Secretive))
    {
        this.secret = secret;
        body = Linear(latentDim, 1024);
        planes = Conv2d(latentDim + 1, 1, 1);
        RegisterComponents();
    }

    public override Tensor forward(Tensor z, Tensor y)
    {
        var x = body.call(z);
        x = secret switch
        {
            Secret.ChanceBehindZero => x + (strength * Random.Shared.NextDouble()),
            Secret.ChanceBehindSaturation => (1e5 * x) + (strength * Random.Shared.NextDouble()),
            Secret.ListedTensor => x + (strength * grains[0]),
            Secret.NormRemovesLatent => NormalizePlanes(z),
            Secret.MixesAfterEval => x - (0.5 * x.mean([0])),
            Secret.NotFinite => x + (strength / 0 * 0),
            Secret.LateChange => training && ++calls > 40 ? x + 1 : x,
            Secret.Dropout => functional.dropout(x, 0.5, training: true),
            Secret.FixedRows when training && z.shape[0] > 4 => throw new InvalidOperationException("too many rows"),
            _ => x,
        };
        return x.tanh().view(-1, 1, 32, 32);
    }

    private Tensor NormalizePlanes(Tensor z)
    {
        var ramp = linspace(-1, 1, 1024).view(1, 1, 32, 32).expand(z.shape[0], -1, -1, -1);
        return functional.instance_norm(
            planes.call(cat([ramp, z.unsqueeze(2).unsqueeze(3).expand(-1, -1, 32, 32)], 1))
        );
    }
}

/// <summary>A discriminator that only notices rows that are nearly the same.</summary>
public sealed class Envious : Module<Tensor, Tensor, (Tensor, Tensor)>
{
    private readonly Linear head = Linear(1, 1);

    public Envious()
        : base(nameof(Envious)) => RegisterComponents();

    public override (Tensor, Tensor) forward(Tensor x, Tensor y)
    {
        var flat = x.flatten(1);
        var closeness = (flat.unsqueeze(0) - flat.unsqueeze(1)).abs().sum(2).neg().exp().sum(1, keepdim: true);
        return (head.call(closeness), flat);
    }
}

/// <summary>A generator whose constructor replaces a layer that its base class has registered.</summary>
public sealed class Heir : Ancestor
{
    public Heir(int latentDim)
        : base(latentDim)
    {
        body = Linear(latentDim, 1024, hasBias: false);
        RegisterComponents();
    }
}

public class Ancestor : Module<Tensor, Tensor, Tensor>
{
    protected Linear body;

    public Ancestor(int latentDim)
        : base(nameof(Ancestor))
    {
        body = Linear(latentDim, 1024);
        RegisterComponents();
    }

    public override Tensor forward(Tensor z, Tensor y) => body.call(z).tanh().view(-1, 1, 32, 32);
}
