using System.Runtime.InteropServices;
using System.Security.Cryptography;
using System.Text;
using DivCo.Engine.RandomNumbers;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;

namespace DivCo.Tasks.Data;

/// <summary>
/// Synthetic labelled images whose modes are known exactly. The class is a shape, and the mode is the shape's position (one of eight on a circle). A
/// little noise makes each image unique. To detect mode collapse, count the positions that a generator uses for each class. Each image depends only
/// on its index and is computed with exactly rounded operations, so every machine gets the same bits.
/// </summary>
public sealed class Modes : LabelledImages
{
    /// <summary>Name in a spec's <c>dataset.name</c>.</summary>
    public const string DatasetName = "modes";

    private const double NoiseAmplitude = 0.1; // each pixel gets its own uniform noise of -0.1 to 0.1; the result is clipped to [-1, 1]
    private const int NoiseBlock = 256; // pixels whose noise is drawn in one call
    private const int ImagesPerMode = 256; // in the training split; the test split has half as many

    // A fixed seed: every trial gets the same images.
    private static readonly PhiloxSequence _noise = new(seed: 0, StreamPurpose.SyntheticData);

    private readonly float[] _centres;

    /// <summary>
    /// Index of the split's first image within the whole data set. Test images come after the training images, so all images have different noise.
    /// </summary>
    private readonly int _first;

    private Modes(ImageSize imageSize, int channels, Split split)
        : base(DatasetName, channels, imageSize, sha256: "")
    {
        var training = Classes * ModesPerClass * ImagesPerMode;
        _first = split == Split.Train ? 0 : training;
        Count = split == Split.Train ? training : training / 2;
        _centres = new float[Classes * ModesPerClass * ImageLength];
        for (int i = 0; i < Classes * ModesPerClass; i++)
        {
            ModeFigure.Draw(
                i / ModesPerClass,
                i % ModesPerClass,
                imageSize.Height,
                channels,
                _centres.AsSpan(i * ImageLength, ImageLength)
            );
        }

        Sha256 = Hash();
    }

    /// <summary>Number of modes of each class, all equally frequent.</summary>
    public static int ModesPerClass => ModeFigure.Places;

    /// <inheritdoc/>
    public override int Count { get; }

    /// <inheritdoc/>
    public override IReadOnlyList<string> ClassNames => ModeFigure.Names;

    /// <summary>Creates the training or test images.</summary>
    /// <exception cref="DatasetException">The data set doesn't exist in this image size or number of channels.</exception>
    public static Modes Create(ImageSize imageSize, int channels, Split split = Split.Train) =>
        DatasetRules.FindModesError(imageSize, channels) is var (field, error)
            ? throw new DatasetException($"{field}: {error}.")
            : new Modes(imageSize, channels, split);

    /// <inheritdoc/>
    public override int Label(int index)
    {
        CheckIndex(index);
        return index % Classes;
    }

    /// <summary>Returns the mode of image <paramref name="index"/> within its class, in [0, <see cref="ModesPerClass"/>).</summary>
    /// <exception cref="ArgumentOutOfRangeException">The index is out of range.</exception>
    public int Mode(int index)
    {
        CheckIndex(index);
        return index / Classes % ModesPerClass;
    }

    /// <summary>Returns the image of a mode without noise: channels x size x size values in [-1, 1].</summary>
    /// <exception cref="ArgumentOutOfRangeException">The class or mode is out of range.</exception>
    public ReadOnlySpan<float> Centre(int label, int mode)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual((uint)label, (uint)Classes, nameof(label));
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual((uint)mode, (uint)ModesPerClass, nameof(mode));
        return _centres.AsSpan(((label * ModesPerClass) + mode) * ImageLength, ImageLength);
    }

    private protected override void Copy(int index, Augmentation augmentation, Span<float> chw)
    {
        Centre(Label(index), Mode(index)).CopyTo(chw);
        Span<double> uniforms = stackalloc double[NoiseBlock];
        for (int start = 0; start < chw.Length; start += NoiseBlock)
        {
            Span<float> block = chw.Slice(start, Math.Min(NoiseBlock, chw.Length - start));
            _noise.Uniforms(time: 0, (uint)(_first + index), (uint)(start / NoiseBlock), uniforms[..block.Length]);
            for (int i = 0; i < block.Length; i++)
            {
                block[i] = (float)double.ClampNative(block[i] + (NoiseAmplitude * ((2 * uniforms[i]) - 1)), -1, 1);
            }
        }
    }

    /// <summary>
    /// Hashes the number of images and the first noisy image of each mode. The noise has a fixed seed, so all other images follow from these.
    /// </summary>
    private string Hash()
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        hash.AppendData(Encoding.ASCII.GetBytes($"{DatasetName} {Count} {Channels} {ImageSize.Setting}\n"));
        float[] image = new float[ImageLength];
        for (int index = 0; index < Classes * ModesPerClass; index++)
        {
            CopyImage(index, image);
            hash.AppendData(MemoryMarshal.AsBytes(image.AsSpan()));
        }

        return Convert.ToHexStringLower(hash.GetHashAndReset());
    }
}

/// <summary>Draws the shapes of <see cref="Modes"/>: light (1) on dark (-1), with soft edges. Coordinates go from -1 to 1 across the image.</summary>
internal static class ModeFigure
{
    private const double Radius = 0.3;
    private const double Edge = 0.12;
    private const double RingWidth = 0.12;
    private const double Diagonal = 0.7071067811865476;
    private const double Distance = 0.55;

    // Constants instead of computed sines, so that every machine gets the same bits.
    private static readonly (double X, double Y)[] Directions =
    [
        (1, 0),
        (Diagonal, Diagonal),
        (0, 1),
        (-Diagonal, Diagonal),
        (-1, 0),
        (-Diagonal, -Diagonal),
        (0, -1),
        (Diagonal, -Diagonal),
    ];

    private static readonly double[][] Tints =
    [
        [1, 0.35, 0.25],
        [0.3, 1, 0.4],
        [0.3, 0.5, 1],
        [1, 0.9, 0.3],
    ];

    public static IReadOnlyList<string> Names { get; } = ["disc", "square", "diamond", "ring"];

    public static int Places => Directions.Length;

    /// <summary>Draws one shape at one of its positions.</summary>
    /// <param name="chw">Receives channels x size x size values in [-1, 1].</param>
    public static void Draw(int label, int mode, int size, int channels, Span<float> chw)
    {
        (double x, double y) = Directions[mode];
        for (int row = 0; row < size; row++)
        {
            for (int column = 0; column < size; column++)
            {
                double dx = Math.Abs(Coordinate(column, size) - (Distance * x));
                double dy = Math.Abs(Coordinate(row, size) - (Distance * y));
                double light = Math.Clamp(0.5 + (Inside(label, dx, dy) / Edge), 0, 1);
                for (int channel = 0; channel < channels; channel++)
                {
                    double tint = channels == 1 ? 1 : Tints[label][channel];
                    chw[(((channel * size) + row) * size) + column] = (float)((2 * light * tint) - 1);
                }
            }
        }
    }

    private static double Coordinate(int pixel, int size) => ((2 * pixel) + 1 - size) / (double)size;

    /// <summary>
    /// Returns the signed distance from the outline: positive inside the shape, 0 on its outline. The distance from the square uses the maximum norm.
    /// The distance from the diamond uses the L1 norm, scaled so that it equals the Euclidean distance from the diamond's sides.
    /// </summary>
    private static double Inside(int label, double dx, double dy) =>
        label switch
        {
            0 => Radius - Math.Sqrt((dx * dx) + (dy * dy)),
            1 => Radius - Math.Max(dx, dy),
            2 => Radius - ((dx + dy) * Diagonal),
            _ => RingWidth - Math.Abs(Radius - Math.Sqrt((dx * dx) + (dy * dy))),
        };
}
