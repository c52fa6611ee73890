namespace DivCo.Tasks.Evaluation.Metrics;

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
    public static double Compute(ReadOnlySpan<float> images, int classes, int perClass) =>
        MeasurePairs(images, classes, perClass).Average(distances => distances.Average());

    /// <summary>
    /// Returns the unbiased variance of a pixel, averaged over the pixels, for the class whose images differ the least. A variance is half the mean
    /// squared difference of all pairs. NaN if a pixel is NaN.
    /// </summary>
    /// <inheritdoc cref="Compute" path="/param"/>
    public static double LeastVariance(ReadOnlySpan<float> images, int classes, int perClass) =>
        MeasurePairs(images, classes, perClass)
            .Min(distances => distances.Average(distance => distance * distance) / 2);

    /// <summary>Returns the distances of all pairs of each class.</summary>
    private static List<double>[] MeasurePairs(ReadOnlySpan<float> images, int classes, int perClass)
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

        var distances = Enumerable.Range(0, classes).Select(_ => new List<double>()).ToArray();
        for (var one = 0; one < classes * perClass; one++)
        {
            for (var other = one / perClass * perClass; other < one; other++)
            {
                var distance = PixelDistance.RootMeanSquare(
                    images.Slice(one * pixels, pixels),
                    images.Slice(other * pixels, pixels)
                );
                distances[one / perClass].Add(distance);
            }
        }

        return distances;
    }
}
