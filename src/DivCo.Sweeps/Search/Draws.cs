using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;

namespace DivCo.Sweeps.Search;

/// <summary>
/// Random numbers for one purpose of one trial. Each number depends only on its position, not on earlier draws. So a decision that is repeated gets
/// the same numbers again.
/// </summary>
public readonly struct Draws
{
    private readonly ulong _key;

    /// <param name="seed">Seed of the sweep.</param>
    /// <param name="index">Index of the trial that uses the numbers.</param>
    /// <param name="purpose">Purpose of the numbers, such as "search". A trial gets different numbers for each purpose.</param>
    public Draws(ulong seed, int index, string purpose) =>
        _key = BinaryPrimitives.ReadUInt64LittleEndian(
            SHA256.HashData(Encoding.UTF8.GetBytes($"divco draws\n{seed}\n{index}\n{purpose}"))
        );

    /// <summary>Returns the number at this position, uniformly distributed between 0 and 1. It's never 0 or 1.</summary>
    public double Uniform(int number) =>
        ((Mix(_key + ((ulong)number * 0x9E3779B97F4A7C15)) >> 11) + 0.5) * (1.0 / (1UL << 53));

    /// <summary>Returns the number at this position, with a standard normal distribution.</summary>
    public double Normal(int number) => Exact.Quantile(Uniform(number));

    /// <summary>Applies the finaliser of SplitMix64.</summary>
    internal static ulong Mix(ulong z)
    {
        z = (z ^ (z >> 30)) * 0xBF58476D1CE4E5B9;
        z = (z ^ (z >> 27)) * 0x94D049BB133111EB;
        return z ^ (z >> 31);
    }
}
