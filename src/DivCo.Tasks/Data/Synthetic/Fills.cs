using System.Security.Cryptography;
using System.Text;
using DivCo.Engine.RandomNumbers;
using DivCo.Formats;
using DivCo.Images;

namespace DivCo.Tasks.Data;

/// <summary>
/// Synthetic image pairs for which all correct outputs are known. The input is the outline of a shape; the target is the same shape filled with one
/// of four greys. For every outline, all four greys are equally likely. So counting the greys that a generator uses shows mode collapse. Each pair
/// depends only on its index and is computed with integers, so every machine gets the same bits.
/// </summary>
public sealed class Fills : ImagePairs
{
    /// <summary>Name in a spec's <c>dataset.name</c>.</summary>
    public const string DatasetName = "fills";

    private const int Size = 32;
    private const int TrainingPairs = 4000;
    private const int TestPairs = 400;

    private static readonly byte[] _levels = [80, 138, 197, 255];

    private readonly FillsFigure[] _figures;

    private Fills(Split split)
        : base(DatasetName, channels: 1, Size, sha256: "")
    {
        // Test pairs continue the numbering of the training pairs, so no pair is in both splits.
        var (first, count) = split == Split.Train ? (0, TrainingPairs) : (TrainingPairs, TestPairs);
        _figures = [.. Enumerable.Range(first, count).Select(number => FillsFigure.Draw(number, Size, Greys))];
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        hash.AppendData(Encoding.ASCII.GetBytes($"{DatasetName} {count} {Size} {string.Join(',', _levels)}\n"));
        foreach (var figure in _figures)
        {
            hash.AppendData(figure.Parts);
            hash.AppendData([(byte)figure.Grey]);
        }

        Sha256 = Convert.ToHexStringLower(hash.GetHashAndReset());
    }

    /// <summary>Number of greys that a shape can be filled with.</summary>
    public static int Greys => _levels.Length;

    /// <inheritdoc/>
    public override int Count => _figures.Length;

    /// <inheritdoc/>
    public override int InputChannels => 1;

    /// <summary>Creates the training or test pairs.</summary>
    /// <exception cref="DatasetException">The model's image size or number of channels doesn't fit the data set.</exception>
    public static Fills Create(ImageSize imageSize, int channels, Split split)
    {
        DatasetCatalog.CheckForm(DatasetName, imageSize, channels);
        return new Fills(split);
    }

    /// <summary>Returns the index of the grey that fills a pair's target, in [0, <see cref="Greys"/>).</summary>
    /// <exception cref="IndexOutOfRangeException">There is no such pair.</exception>
    public int Grey(int index) => _figures[index].Grey;

    /// <summary>Returns the share of the image's pixels that a pair's shape covers.</summary>
    /// <exception cref="IndexOutOfRangeException">There is no such pair.</exception>
    public double Share(int index) =>
        (double)_figures[index].Parts.Count(part => part != FillsFigure.Outside) / (Size * Size);

    /// <summary>Copies one of the correct outputs for a pair: its shape, filled with the given grey.</summary>
    /// <param name="image"><see cref="Dataset.ImageLength"/> values in [-1, 1].</param>
    /// <exception cref="IndexOutOfRangeException">There is no such pair or grey.</exception>
    public void CopyFilling(int index, int grey, Span<float> image) =>
        Paint(index, inside: _levels[grey], outline: _levels[grey], image);

    private protected override void Copy(int index, Augmentation augmentation, Span<float> input, Span<float> target)
    {
        Paint(index, inside: 0, outline: 255, input);
        CopyFilling(index, Grey(index), target);
    }

    private void Paint(int index, byte inside, byte outline, Span<float> image)
    {
        Span<byte> levels = stackalloc byte[Size * Size];
        var parts = _figures[index].Parts;
        for (var i = 0; i < levels.Length; i++)
        {
            levels[i] = parts[i] switch
            {
                FillsFigure.Outside => 0,
                FillsFigure.Outline => outline,
                _ => inside,
            };
        }

        PixelValues.Scale(levels, image);
    }
}

/// <summary>A shape of <see cref="Fills"/>: a rectangle, ellipse, triangle or diamond of any size and position.</summary>
/// <param name="Parts">For each pixel, whether it is <see cref="Outside"/>, <see cref="Inside"/> or on the <see cref="Outline"/>.</param>
/// <param name="Grey">Index of the grey that fills the shape.</param>
internal sealed record FillsFigure(byte[] Parts, int Grey)
{
    public const byte Outside = 0,
        Inside = 1,
        Outline = 2;

    private const int Shapes = 4;
    private const int MinSide = 12;
    private const int MaxSide = 24;

    // A fixed seed: every trial gets the same pairs.
    private static readonly PhiloxSequence _stream = new(seed: 0, StreamPurpose.SyntheticData);

    public static FillsFigure Draw(int number, int size, int greys)
    {
        var shape = Below(0, Shapes);
        var width = MinSide + Below(1, MaxSide - MinSide + 1);
        var height = MinSide + Below(2, MaxSide - MinSide + 1);
        var left = Below(3, size - width + 1);
        var top = Below(4, size - height + 1);
        var parts = new byte[size * size];
        for (var i = 0; i < parts.Length; i++)
        {
            var x = (i % size) - left;
            var y = (i / size) - top;
            parts[i] = Covers(x, y) switch
            {
                false => Outside,
                true when Covers(x - 1, y) && Covers(x + 1, y) && Covers(x, y - 1) && Covers(x, y + 1) => Inside,
                true => Outline,
            };
        }

        return new FillsFigure(parts, Below(5, greys));

        // The data set 'modes' uses time 0 of the same random stream. Use time 1 to get different numbers.
        int Below(uint element, int bound) =>
            (int)(PhiloxSequence.ToUniform(_stream.Bits(time: 1, (uint)number, 0, element)) * bound);

        bool Covers(int x, int y) =>
            x >= 0
            && y >= 0
            && x < width
            && y < height
            && Holds(shape, Math.Abs((2 * x) + 1 - width), (2 * y) + 1, width, height);
    }

    /// <summary>Returns true if the centre of a pixel lies in a shape. Distances are measured in half pixels.</summary>
    /// <param name="fromAxis">Horizontal distance of the pixel's centre from the middle of the shape.</param>
    /// <param name="down">Vertical distance of the pixel's centre from the upper edge of the shape.</param>
    private static bool Holds(int shape, int fromAxis, int down, int width, int height)
    {
        var fromMiddle = Math.Abs(down - height);
        return shape switch
        {
            0 => true,
            1 => (fromAxis * fromAxis * height * height) + (fromMiddle * fromMiddle * width * width)
                <= width * width * height * height,
            2 => 2 * fromAxis * height <= down * width, // a triangle with its base at the bottom
            _ => (fromAxis * height) + (fromMiddle * width) <= width * height,
        };
    }
}
