using DivCo.Engine.RandomNumbers;
using DivCo.Images;

namespace DivCo.Tasks.Data;

/// <summary>
/// Draws the random crops and mirroring for a trial's training images. They depend only on the seed, step and sample, so they are the same for any
/// number of workers and shards.
/// </summary>
internal readonly struct AugmentationStream(ulong seed)
{
    private const double Unit = 1.0 / (1 << 24);

    private readonly PhiloxSequence _stream = new(seed, StreamPurpose.Augmentation);

    /// <summary>Returns the augmentation of one sample in one step.</summary>
    /// <param name="sample">Position of the sample in the whole batch, over all shards.</param>
    /// <param name="side">1 for the image of domain B, if a sample has one image of each domain; otherwise 0.</param>
    public Augmentation Draw(int step, int sample, int side = 0)
    {
        var time = checked((uint)step);
        var position = checked((uint)sample);
        var index = checked((uint)side);
        return new Augmentation(
            Fraction(_stream.Bits(time, position, index, 0)),
            Fraction(_stream.Bits(time, position, index, 1)),
            _stream.Bits(time, position, index, 2) >> 63 == 1
        );
    }

    // A float32 holds 24 bits exactly, so the result is never rounded up to 1.
    private static float Fraction(ulong bits) => (float)((bits >> 40) * Unit);
}
