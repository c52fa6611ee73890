namespace DivCo.Tasks.Torch;

/// <summary>The initial values of a tensor: normally distributed, uniform or constant.</summary>
/// <param name="Parameter">Standard deviation of normal values, largest absolute value of uniform ones, or the constant.</param>
internal readonly record struct InitialValue(InitialDistribution Distribution, double Parameter)
{
    public static InitialValue Normal(double deviation) => new(InitialDistribution.Normal, deviation);

    public static InitialValue Uniform(double bound) => new(InitialDistribution.Uniform, bound);

    public static InitialValue Constant(double value) => new(InitialDistribution.Constant, value);
}
