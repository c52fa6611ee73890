using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Search;

/// <summary>
/// Draws each parameter independently. A draw depends only on seed, trial and parameter, so adding a parameter doesn't change the others.
/// </summary>
internal sealed class RandomMethod : ISearchMethod
{
    public Proposal Next(SearchSpace space, SearchResults results, Draws draws)
    {
        var drawn = new SortedDictionary<string, Value>(StringComparer.Ordinal);
        foreach (var dimension in space.Dimensions)
        {
            drawn[dimension.Path] = ValueOf(dimension, Uniform(results.Seed, results.Index, dimension.Path));
        }

        return new Proposal(drawn, "drawn at random");
    }

    private static Value ValueOf(Dimension dimension, double u)
    {
        var min = dimension.Parameter.Min;
        var max = dimension.Parameter.Max;
        return dimension.Parameter switch
        {
            { Values.Count: > 0 } => dimension.Parameter.Values[(int)(u * dimension.Categories)],
            { HasStep: true } or { Distribution: Distributions.IntLogUniform } => dimension.ValueAt(u),
            { Distribution: Distributions.LogUniform } => dimension.ToValue(
                Math.Clamp(Math.Exp(Math.Log(min) + (u * (Math.Log(max) - Math.Log(min)))), min, max)
            ),
            { Distribution: Distributions.IntUniform } => dimension.ToValue(
                Math.Clamp(min + Math.Floor(u * (max - min + 1)), min, max)
            ),
            _ => dimension.ToValue(Math.Clamp(min + (u * (max - min)), min, max)),
        };
    }

    /// <summary>Returns a uniform number in [0, 1) with 53 bits, from the SHA-256 of these arguments.</summary>
    private static double Uniform(ulong seed, int index, string path)
    {
        var digest = SHA256.HashData(Encoding.UTF8.GetBytes($"divco search\n{seed}\n{index}\n{path}"));
        return (BinaryPrimitives.ReadUInt64LittleEndian(digest) >> 11) * (1.0 / (1UL << 53));
    }
}
