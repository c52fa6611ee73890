namespace DivCo.Engine.RandomNumbers;

/// <summary>
/// The random numbers of one trial for one purpose, addressed by (step or epoch, sample, index, element). A number depends only on its address, never
/// on the worker that draws it, the order of the draws, or how many other numbers were drawn.
/// </summary>
public readonly struct PhiloxSequence(ulong seed, StreamPurpose purpose)
{
    private const int IndexBits = 24;

    /// <summary>Returns 64 random bits.</summary>
    /// <param name="time">Step or epoch, depending on the purpose. 0 if the purpose has neither.</param>
    /// <param name="sample">Position in the global batch, or another number that the purpose defines.</param>
    /// <param name="index">Number of the random vector within the sample, such as 1 for the second negative. Less than 2^24.</param>
    public ulong Bits(uint time, uint sample, uint index, uint element)
    {
        var block = Block(time, sample, index, element / 2);
        return element % 2 == 0 ? block.First : block.Second;
    }

    /// <summary>
    /// Draws uniform numbers in the open interval (0, 1) for the elements 0, 1, 2... Each is (k + 1/2) / 2^52 with 52 random bits k, exact in float64.
    /// </summary>
    /// <param name="start">Number of the first element to draw. Must be even.</param>
    public void Uniforms(uint time, uint sample, uint index, Span<double> destination, int start = 0)
    {
        for (var element = 0; element < destination.Length; element += 2)
        {
            var (first, second) = Block(time, sample, index, (uint)(start + element) / 2);
            destination[element] = ToUniform(first);
            if (element + 1 < destination.Length)
            {
                destination[element + 1] = ToUniform(second);
            }
        }
    }

    /// <summary>Returns the second word of Philox's counter for index 0 of a purpose. For another index, add the index.</summary>
    public static uint FirstIndex(StreamPurpose purpose) => (uint)purpose << IndexBits;

    public static double ToUniform(ulong bits) => ((bits >> 12) + 0.5) * (1.0 / (1UL << 52));

    private (ulong First, ulong Second) Block(uint time, uint sample, uint index, uint pair)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(index, 1u << IndexBits);
        var (x0, x1, x2, x3) = Philox.Block(pair, FirstIndex(purpose) | index, sample, time, seed);
        return (((ulong)x1 << 32) | x0, ((ulong)x3 << 32) | x2);
    }
}
