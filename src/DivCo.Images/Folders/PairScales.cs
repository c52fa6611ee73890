using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Images.Folders;

/// <summary>The scales of pairs whose sizes differ by a whole factor, as for super-resolution. The smaller image has scale 1.</summary>
internal sealed record PairScales(int A, int B)
{
    private const int MaxFactor = 16;
    private const int MostPairs = 15;

    private bool IsValid => Math.Min(A, B) == 1 && Factor is > 1 and <= MaxFactor;

    private int Factor => Math.Max(A, B);

    /// <summary>Reads the sizes of some pairs. Resizing pairs of two scales would hide that no built-in task can learn them.</summary>
    /// <exception cref="DatasetException">Most of them differ by one whole factor.</exception>
    public static void RequireOne(string folder, IReadOnlyList<ImageFile> pairs, ImageReader reader)
    {
        var count = Math.Min(pairs.Count, MostPairs);
        List<PairScales?> found =
        [
            .. from i in Enumerable.Range(0, count)
            let pair = pairs[(int)((long)i * pairs.Count / count)]
            let b = ImageScan.ReadSize(pair.Target, reader)
            where b != default
            let a = ImageScan.ReadSize(pair.Path, reader)
            where a != default
            select Between(a, b),
        ];
        if (found.Find(scales => 2 * found.Count(other => other == scales) > found.Count) is var (input, target))
        {
            throw new DatasetException(
                $"dataset.path: the sizes of the inputs and the targets in {folder} are {input} to {target}, but the built-in tasks need pairs of one size; "
                    + "resize the images, or train your own loop on a Dataset (docs/datasets.md)."
            );
        }
    }

    private static PairScales? Between(ImageSize a, ImageSize b)
    {
        var scales = new PairScales(Divide(a, b), Divide(b, a));
        return scales.IsValid && scales.Fits(a, b) ? scales : null;

        static int Divide(ImageSize one, ImageSize other) =>
            Math.Max(1, (int)Math.Round((double)one.Longer / other.Longer));
    }

    private bool Fits(ImageSize a, ImageSize b) =>
        Math.Abs((a.Height * B) - (b.Height * A)) < Factor && Math.Abs((a.Width * B) - (b.Width * A)) < Factor;
}
