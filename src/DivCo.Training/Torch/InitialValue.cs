using System.Runtime.InteropServices;

namespace DivCo.Training.Torch;

/// <summary>The initial values of a tensor: normally distributed, uniform, constant, or given for each element.</summary>
/// <param name="Parameter">Standard deviation of normal values, largest absolute value of uniform ones, or the constant.</param>
internal readonly record struct InitialValue(InitialDistribution Distribution, double Parameter)
{
    /// <summary>The given values, one for each element, in pieces. A piece is valid until the next one is read. Null for other distributions.</summary>
    public IEnumerable<ReadOnlyMemory<float>>? Values { get; private init; }

    /// <summary>Mean of the normal distribution.</summary>
    public double Mean { get; private init; }

    public static InitialValue Given(IEnumerable<ReadOnlyMemory<float>> values) =>
        new(InitialDistribution.Given, 0) { Values = values };

    /// <summary>
    /// Returns a normal distribution with the mean and standard deviation of the values, or a constant if all of them are the same.
    /// </summary>
    public static InitialValue Like(IEnumerable<ReadOnlyMemory<float>> pieces)
    {
        var values = pieces.SelectMany(MemoryMarshal.ToEnumerable);
        var (sum, count) = values.Aggregate((Sum: 0.0, Count: 0), (total, value) =>
            (total.Sum + value, total.Count + 1)
        );
        var mean = sum / count;
        var squares = values.Aggregate(0.0, (total, value) => total + ((value - mean) * (value - mean)));
        return squares == 0
            ? Constant(values.First())
            : new(InitialDistribution.Normal, Math.Sqrt(squares / count)) { Mean = mean };
    }

    public static InitialValue Normal(double deviation) => new(InitialDistribution.Normal, deviation);

    public static InitialValue Uniform(double bound) => new(InitialDistribution.Uniform, bound);

    public static InitialValue Constant(double value) => new(InitialDistribution.Constant, value);
}
