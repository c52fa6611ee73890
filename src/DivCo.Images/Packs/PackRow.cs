using System.IO.Hashing;
using DivCo.Formats;

namespace DivCo.Images.Packs;

/// <summary>The row of a sample in a pack's index, with the same layout as in the file. A sample is one image or a pair.</summary>
/// <param name="Label">Position of the sample's class or domain in <see cref="PackDescription.Names"/>.</param>
/// <param name="Checksum">CRC-32 of the sample. Unlike the SHA-256, it's cheap enough to check at every read.</param>
internal readonly record struct PackRow(long Offset, int Height, int Width, int Label, uint Checksum, Digest Sha256)
{
    public ImageSize Size => new(Height, Width);

    /// <summary>Returns the row of a sample, without its offset and label.</summary>
    public static PackRow For(ReadOnlySpan<byte> sample, ImageSize size) =>
        new(0, size.Height, size.Width, 0, Crc32.HashToUInt32(sample), Digest.Of(sample));

    public bool Matches(ReadOnlySpan<byte> sample) => Crc32.HashToUInt32(sample) == Checksum;
}
