using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics;
using System.Runtime.Intrinsics.X86;

namespace DivCo.Training.Torch;

/// <summary>
/// Philox4x32-10, the counter-based generator of Salmon et al., "Parallel random numbers: as easy as 1, 2, 3" (SC 2011). It's a keyed bijection of 128-bit
/// counters, so any number of a stream can be computed without the ones before it.
/// </summary>
internal static class Philox
{
    public const uint M0 = 0xD2511F53,
        M1 = 0xCD9E8D57,
        W0 = 0x9E3779B9,
        W1 = 0xBB67AE85;
    public const int Rounds = 10;

    /// <summary>Number of a word's lower bits that <see cref="FillUniforms"/> drops.</summary>
    public const int DroppedBits = 9;

    public const float UniformScale = 1f / (1 << 23);

    public static (uint X0, uint X1, uint X2, uint X3) Block(uint c0, uint c1, uint c2, uint c3, ulong key)
    {
        var k0 = (uint)key;
        var k1 = (uint)(key >> 32);
        for (var round = 0; round < Rounds; round++)
        {
            var p0 = (ulong)M0 * c0;
            var p1 = (ulong)M1 * c2;
            c0 = (uint)(p1 >> 32) ^ c1 ^ k0;
            c1 = (uint)p1;
            c2 = (uint)(p0 >> 32) ^ c3 ^ k1;
            c3 = (uint)p0;
            k0 += W0;
            k1 += W1;
        }

        return (c0, c1, c2, c3);
    }

    /// <summary>Writes a number (k + 1/2) / 2^23 for each word of the blocks whose counters start with 0, 1, 2... These numbers are exact in float32.</summary>
    /// <param name="destination">Its length must be a multiple of 4.</param>
    public static void FillUniforms(uint c1, uint c2, uint c3, ulong key, Span<float> destination)
    {
        var blocks = MemoryMarshal.Cast<float, Vector128<float>>(destination);
        var filled = Avx2.IsSupported ? FillFourAtOnce(c1, c2, c3, key, destination) : 0;
        for (var block = filled; block < blocks.Length; block++)
        {
            var (x0, x1, x2, x3) = Block((uint)block, c1, c2, c3, key);
            blocks[block] = ToUniforms(Vector128.Create(x0, x1, x2, x3).ToVector256()).GetLower();
        }
    }

    /// <summary>Fills whole groups of four blocks, and returns the number of these blocks. Each word is the lower half of a 64-bit lane.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static int FillFourAtOnce(uint c1, uint c2, uint c3, ulong key, Span<float> destination)
    {
        const byte UpperHalves = 0b1010_1010;
        var pairs = MemoryMarshal.Cast<float, Vector256<float>>(destination);

        // Unpacking swaps the two middle lanes.
        var numbers = Vector256.Create(0UL, 2, 1, 3);
        for (var pair = 0; pair + 1 < pairs.Length; pair += 2)
        {
            var x0 = numbers;
            var x1 = Vector256.Create((ulong)c1);
            var x2 = Vector256.Create((ulong)c2);
            var x3 = Vector256.Create((ulong)c3);
            var k0 = Vector256.Create(key);
            var k1 = Vector256.Create(key >> 32);
            for (var round = 0; round < Rounds; round++)
            {
                var p0 = Avx2.Multiply(x0.AsUInt32(), Vector256.Create(M0));
                var p1 = Avx2.Multiply(x2.AsUInt32(), Vector256.Create(M1));
                x0 = (p1 >>> 32) ^ x1 ^ k0;
                x1 = p1;
                x2 = (p0 >>> 32) ^ x3 ^ k1;
                x3 = p0;
                k0 += Vector256.Create((ulong)W0);
                k1 += Vector256.Create((ulong)W1);
            }

            var firstWords = Avx2.Blend(x0.AsUInt32(), (x1 << 32).AsUInt32(), UpperHalves).AsUInt64();
            var lastWords = Avx2.Blend(x2.AsUInt32(), (x3 << 32).AsUInt32(), UpperHalves).AsUInt64();
            pairs[pair] = ToUniforms(Avx2.UnpackLow(firstWords, lastWords).AsUInt32());
            pairs[pair + 1] = ToUniforms(Avx2.UnpackHigh(firstWords, lastWords).AsUInt32());
            numbers += Vector256.Create(4UL);
        }

        return pairs.Length / 2 * 4;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector256<float> ToUniforms(Vector256<uint> words) =>
        (Vector256.ConvertToSingle((words >>> DroppedBits).AsInt32()) + Vector256.Create(0.5f)) * UniformScale;
}
