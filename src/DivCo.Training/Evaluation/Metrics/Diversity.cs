using System.Runtime.Intrinsics;
using DivCo.Training.Torch;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Evaluation.Metrics;

/// <summary>Differences between images of the same condition. They are 0 if a generator ignores its latent.</summary>
public static class Diversity
{
    /// <summary>
    /// Compares every two images of the same class by their root-mean-square pixel difference. Returns the mean over the pairs, averaged over the
    /// classes.
    /// </summary>
    /// <param name="images">
    /// [classes, perClass, pixels]: all images of class 0, then of class 1, and so on. The pixels can have any scale, usually [-1, 1].
    /// </param>
    /// <returns>The difference, from 0 to 2 if the pixels are in [-1, 1]. NaN if a pixel is NaN.</returns>
    /// <exception cref="ArgumentException">
    /// There is no class, a class has fewer than two images, or the values don't divide into images of equal size.
    /// </exception>
    public static double Compute(ReadOnlySpan<float> images, int classes, int perClass)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(classes, 1);
        ArgumentOutOfRangeException.ThrowIfLessThan(perClass, 2);
        int pixels = images.Length / classes / perClass;
        if (pixels == 0 || (long)pixels * classes * perClass != images.Length)
        {
            throw new ArgumentException(
                $"{images.Length} values can't be divided into {classes} x {perClass} images of the same size",
                nameof(images)
            );
        }

        double sum = 0;
        for (int label = 0; label < classes; label++)
        {
            sum += OfClass(images.Slice(label * perClass * pixels, perClass * pixels), perClass, pixels);
        }

        return sum / classes;
    }

    private static double OfClass(ReadOnlySpan<float> images, int count, int pixels)
    {
        double sum = 0;
        for (int one = 1; one < count; one++)
        {
            for (int other = 0; other < one; other++)
            {
                sum += PixelDistance.RootMeanSquare(
                    images.Slice(one * pixels, pixels),
                    images.Slice(other * pixels, pixels)
                );
            }
        }

        return sum / (count * (count - 1) / 2);
    }
}

/// <summary>
/// Perceptual distance between two images, as a network sees them (LPIPS; Zhang, Isola, Efros, Shechtman and Wang, CVPR 2018, equation 1).
/// At each layer and position, the activations of all channels are divided by their L2 norm. The squared differences are summed
/// over channels, averaged over positions, and summed over layers.
/// </summary>
internal static class PerceptualDistance
{
    private const double Epsilon = 1e-10; // added to the norm, as in the code released by the authors

    private static readonly Scalar _epsilon = Epsilon.ToScalar();
    private static readonly Scalar _one = 1.ToScalar();

    /// <summary>Returns a vector for each image, such that the squared distance between two vectors is the perceptual distance.</summary>
    /// <param name="layers">Activations of the images, [images, C, H, W] for each layer.</param>
    public static Tensor Embed(IEnumerable<Tensor> layers) =>
        cat(
            [
                .. layers.Select(layer =>
                {
                    using var scale = (1 / Math.Sqrt(layer.shape[2] * layer.shape[3])).ToScalar();
                    return Normalized(layer).mul(scale).flatten(1);
                }),
            ],
            1
        );

    /// <summary>Computes the distance of each pair.</summary>
    /// <param name="one">Vectors of the pairs' first images, [pairs, length].</param>
    /// <param name="other">Vectors of the pairs' second images.</param>
    public static double[] Compute(Tensor one, Tensor other)
    {
        using var scope = NewDisposeScope();
        var difference = one.to(float64) - other.to(float64);
        return ComputeDevice.Read<double>(difference.mul(difference).sum(dim: 1));
    }

    private static Tensor Normalized(Tensor activations)
    {
        var x = activations.to(float64);
        return x.div(x.mul(x).sum(dim: 1, keepdim: true).sqrt().add(_epsilon, _one));
    }
}

/// <summary>Pixel distances between two images.</summary>
internal static class PixelDistance
{
    /// <summary>
    /// Returns sqrt(mean((one - other)^2)). The sum is accumulated in float64 and in pixel order, so every machine gets the same bits.
    /// </summary>
    /// <exception cref="ArgumentException">The images differ in size or are empty.</exception>
    public static double RootMeanSquare(ReadOnlySpan<float> one, ReadOnlySpan<float> other)
    {
        Check(one, other);
        double sum = 0;
        for (int i = 0; i < one.Length; i++)
        {
            double difference = (double)one[i] - other[i];
            sum += difference * difference;
        }

        return Math.Sqrt(sum / one.Length);
    }

    /// <summary>
    /// Returns the <see cref="RootMeanSquare"/> distance from one image to each of the others. It's faster than separate calls, because it
    /// compares with four images at once. Each sum is still accumulated in pixel order, so the bits are the same.
    /// </summary>
    /// <exception cref="ArgumentException">The images differ in size or are empty.</exception>
    public static double[] RootMeanSquares(ReadOnlySpan<float> one, ReadOnlySpan<float[]> others)
    {
        foreach (var other in others)
        {
            Check(one, other);
        }

        var distances = new double[others.Length];
        var done = 0;
        for (; done + 4 <= others.Length; done += 4)
        {
            var sums = SumSquares(one, others[done], others[done + 1], others[done + 2], others[done + 3]);
            Vector256.Sqrt(sums / one.Length).CopyTo(distances, done);
        }

        for (; done < others.Length; done++)
        {
            distances[done] = RootMeanSquare(one, others[done]);
        }

        return distances;
    }

    /// <summary>Returns the L1 distance, mean(|one - other|). The sum is accumulated in float64 and in pixel order.</summary>
    /// <exception cref="ArgumentException">The images differ in size or are empty.</exception>
    public static double MeanAbsolute(ReadOnlySpan<float> one, ReadOnlySpan<float> other)
    {
        Check(one, other);
        double sum = 0;
        for (int i = 0; i < one.Length; i++)
        {
            sum += Math.Abs((double)one[i] - other[i]);
        }

        return sum / one.Length;
    }

    private static Vector256<double> SumSquares(ReadOnlySpan<float> one, float[] a, float[] b, float[] c, float[] d)
    {
        var sums = Vector256<double>.Zero;
        for (var i = 0; i < one.Length; i++)
        {
            var pixel = Vector256.WidenLower(Vector256.Create(one[i]));
            var difference = pixel - Vector256.WidenLower(Vector128.Create(a[i], b[i], c[i], d[i]).ToVector256Unsafe());
            sums += difference * difference;
        }

        return sums;
    }

    private static void Check(ReadOnlySpan<float> one, ReadOnlySpan<float> other)
    {
        if (one.Length != other.Length || one.IsEmpty)
        {
            throw new ArgumentException(
                $"images of {one.Length} and {other.Length} pixels cannot be compared",
                nameof(other)
            );
        }
    }
}
