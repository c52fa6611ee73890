using DivCo.Formats;
using DivCo.Images.Folders;
using DivCo.Sweeps.Settings;

namespace DivCo.Images.Packs;

/// <summary>The meaning of a pack's samples.</summary>
/// <param name="Names">Names of the classes or domains. Empty for pairs.</param>
/// <param name="Parts">The images of a sample: two for pairs, otherwise one.</param>
internal sealed record PackDescription(DatasetKind Kind, IReadOnlyList<string> Names, IReadOnlyList<PixelFormat> Parts)
{
    /// <summary>Returns the description of images that aren't label maps.</summary>
    public static PackDescription For(DatasetKind kind, IReadOnlyList<string> names, int channels) =>
        new(kind, names, [.. Enumerable.Repeat(new PixelFormat(channels), CountParts(kind))]);

    public long BytesOf(ImageSize size) => Enumerable.Range(0, Parts.Count).Sum(part => BytesOf(size, part));

    /// <summary>Returns the bytes of one image of a sample.</summary>
    public long BytesOf(ImageSize size, int part) => (long)size.Pixels * Parts[part].Channels;

    public long BytesOf(PackRow row) => BytesOf(row.Size);

    /// <summary>Returns one image of a sample, whose bytes it shares.</summary>
    public Pixels Slice(byte[] sample, PackRow row, int part)
    {
        var offset = part == 0 ? 0 : BytesOf(row.Size, part: 0);
        return new(
            row.Size.Width,
            row.Size.Height,
            Parts[part],
            new(sample, (int)offset, (int)BytesOf(row.Size, part))
        );
    }

    /// <summary>Returns true if a row has a valid size and label.</summary>
    public bool Allows(PackRow row) =>
        row.Size.Shorter > 0
        && row.Size.Longer <= ImageReader.Latest.MaxSide
        && BytesOf(row) <= ImageLimits.MaxSampleBytes
        && (uint)row.Label < Math.Max(1, Names.Count);

    /// <summary>Returns what is wrong with the description, or what this version can't read. Null if there is nothing.</summary>
    public string? FindFault() =>
        this switch
        {
            _ when Parts.Count != CountParts(Kind) => $"has {Parts.Count} parts, but its kind needs {CountParts(Kind)}",
            _ when Parts.FirstOrDefault(part => !part.IsValid) is { } part =>
                $"has a part that no image file can have: {part}",
            { Kind: DatasetKind.LabelledImages, Names.Count: 0 }
            or { Kind: DatasetKind.ImagePairs, Names.Count: > 0 }
            or { Kind: DatasetKind.ImageDomains, Names.Count: not 2 } =>
                $"has {Names.Count} names; classes need at least one, domains two, and pairs none",
            _ => null,
        };

    private static int CountParts(DatasetKind kind) =>
        kind switch
        {
            DatasetKind.ImagePairs => 2,
            DatasetKind.LabelledImages or DatasetKind.ImageDomains => 1,
        };
}
