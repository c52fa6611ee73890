namespace DivCo.TestNetworks;

public enum Fault
{
    Nothing,
    ThrowsInConstructor,
    ThrowsInForward,
    ThrowsInSecondStep,
    WrongShape,
    Sigmoid,
    Detached,
    NotRegistered,
    LayerInList,
    SystemRandom,
    CountsCalls,
    ChangesParameter,
    Float64,
    MixesRows,
    AssignsBuffer,
    ClipsParameter,
    ReturnsFloat64,
}

/// <summary>A generator with one of the mistakes that users make.</summary>
public sealed class Faulty : Module<Tensor, Tensor, Tensor>
{
    private readonly Linear layer;
    private readonly List<Linear> listed = [];
    private readonly Fault fault;
    private int calls;
    private Tensor average;

    public Faulty(int latentDim, Fault fault)
        : base(nameof(Faulty))
    {
        this.fault = fault == Fault.ThrowsInConstructor ? throw new InvalidOperationException("no such layer") : fault;
        layer = Linear(latentDim, 32 * 32, dtype: fault == Fault.Float64 ? float64 : float32);
        average = zeros(latentDim);
        if (fault == Fault.LayerInList)
        {
            listed.Add(Linear(latentDim, latentDim));
        }

        if (fault == Fault.ThrowsInSecondStep)
        {
            register_buffer("steps", zeros(1));
        }

        if (fault == Fault.SystemRandom)
        {
            init.constant_(layer.bias!, Random.Shared.NextDouble());
        }

        if (fault != Fault.NotRegistered)
        {
            RegisterComponents();
        }
    }

    public override Tensor forward(Tensor z, Tensor y)
    {
        if (fault == Fault.AssignsBuffer && training)
        {
            average = ((0.9 * average) + (0.1 * z.detach().mean([0]))).DetachFromDisposeScope();
        }

        if (fault == Fault.ClipsParameter)
        {
            using var _ = no_grad();
            layer.weight.clamp_(-1, 1);
        }

        z = training ? z : z + average;
        var x = layer.call(listed.Aggregate(z, (values, one) => one.call(values))).view(-1, 1, 32, 32);
        return fault switch
        {
            Fault.ThrowsInForward => x.view(7, 7),
            Fault.ThrowsInSecondStep when training && get_buffer("steps")!.add_(1).item<float>() > 1 =>
                throw new InvalidOperationException("too many steps"),
            Fault.WrongShape => x.flatten(1),
            Fault.ReturnsFloat64 => x.tanh().to(float64),
            Fault.Sigmoid => x.sigmoid(),
            Fault.Detached => x.detach(),
            Fault.CountsCalls => (x * ++calls).tanh(),
            Fault.ChangesParameter => x + layer.bias!.detach().mul_(0.5).mean(),
            Fault.MixesRows => (x - x.mean([0])).tanh(),
            _ => x.tanh(),
        };
    }
}

/// <summary>A module that takes no conditions.</summary>
public sealed class Unconditional() : Module<Tensor, Tensor>(nameof(Unconditional))
{
    public override Tensor forward(Tensor z) => z;
}
