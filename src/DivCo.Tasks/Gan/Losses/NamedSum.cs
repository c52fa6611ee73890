using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>A shard's part of a mean over the whole batch. Only this type knows where a sum lies in the vector that the ranks exchange.</summary>
/// <param name="Sum">A float64 scalar.</param>
/// <param name="Count">Number of values that were added.</param>
internal sealed record NamedSum(string Name, Tensor Sum, long Count)
{
    /// <summary>Number of elements that each name has in the vector: the sum and the count.</summary>
    public const int Length = 2;

    /// <summary>Returns a shard's sums as one vector, with zeros for the names that it lacks. Null if it has no sums.</summary>
    /// <exception cref="ArgumentException">A sum has none of the names, or two have the same.</exception>
    public static Tensor? Pack(IReadOnlyList<string> names, IReadOnlyList<NamedSum> sums)
    {
        var byName = sums.ToDictionary(sum => sum.Name);
        if (byName.Keys.Except(names).FirstOrDefault() is { } unknown)
        {
            throw new ArgumentException($"expected one of the sums {string.Join(", ", names)}, found {unknown}");
        }

        return sums.Count == 0 ? null : stack([.. names.SelectMany(ListElements)]);

        Tensor[] ListElements(string name) =>
            byName.TryGetValue(name, out var own) ? [own.Sum, Number(own.Count)] : [Number(0), Number(0)];

        Tensor Number(long value) => Layers.Number(sums[0].Sum, value);
    }

    /// <summary>Returns the mean for each name. It's NaN if no shard has that sum.</summary>
    /// <param name="total">The results of <see cref="Pack"/>, added over all shards.</param>
    public static IReadOnlyDictionary<string, Tensor> ComputeMeans(IReadOnlyList<string> names, Tensor total)
    {
        var pairs = total.view(names.Count, Length);
        var means = Layers.Mean(sum: pairs.select(1, 0), count: pairs.select(1, 1));
        return names.Zip(means.unbind()).ToDictionary();
    }
}
