using System.Numerics.Tensors;
using DivCo.Protocol;
using DivCo.Training.Evaluation.FeatureNets;
using MathNet.Numerics.LinearAlgebra;

namespace DivCo.Training.Evaluation.Metrics;

/// <summary>
/// The formulas of the default metric. It's the sum of two gaps: one asks whether images look real, the other whether they fit their conditions. A
/// gap in fit is 0 at best, and about 1 if the images have nothing to do with their conditions. The sum is NaN if a pixel is NaN.
/// </summary>
internal static class ImageDistance
{
    /// <summary>Number of generated images.</summary>
    public const int Samples = 160;

    /// <summary>Fewer held-out images than this don't show how real images vary, so the metric uses training images.</summary>
    public const int LeastHeldOut = 10;

    private const double Tiny = 1e-12;

    /// <summary>Returns the metric, its error and its parts by their names.</summary>
    /// <param name="fit">Null if it can't be measured.</param>
    public static Dictionary<string, double> Report(Estimate realism, Estimate? fit)
    {
        var sum = Add(realism, fit ?? default);
        Dictionary<string, double> metrics = new()
        {
            [MetricNames.ImageDistance] = sum.Value,
            [MetricNames.ImageDistanceError] = sum.Error,
            [MetricNames.RealismGap] = realism.Value,
        };
        if (fit is { } measured)
        {
            metrics[MetricNames.FitGap] = measured.Value;
        }

        return metrics;
    }

    /// <summary>Returns the mean of independent estimates.</summary>
    public static Estimate Average(IReadOnlyList<Estimate> parts) => Divide(parts.Aggregate(Add), parts.Count);

    /// <summary>
    /// Returns the Frechet distance of the features, divided by the variance of the real ones. Unlike an energy or kernel distance, it grows clearly
    /// if a generator repeats a few good images. In return, it's above 0 even for other real images.
    /// </summary>
    public static Estimate MeasureRealism(ImageDescription[] generated, ImageDescription[] real)
    {
        var reference = Gaussian.Fit(JoinFeatures(real));
        var distance = FrechetDistance.Measure(reference, JoinFeatures(generated));

        // If all real images are equal, there is no variance to divide by.
        var variance = reference.TotalVariance;
        return Divide(distance, variance > 1e-9 ? variance : 1);

        // A covariance needs two rows.
        static FeatureRows JoinFeatures(ImageDescription[] images) =>
            FeatureRows.Join((images is [var only] ? [only, only] : images).Select(image => image.Features));
    }

    /// <summary>Returns 1 minus the mean correlation between the layout of each image and that of its target.</summary>
    public static Estimate MeasureTargetFit(ImageDescription[] generated, ImageDescription[] targets)
    {
        var correlations = NormaliseLayouts(generated).PointwiseMultiply(NormaliseLayouts(targets)).ColumnSums();
        return Estimate.Average([.. correlations.Select(correlation => 1 - correlation)]);
    }

    /// <summary>Returns how often images would fit each other's labels better. A ridge regression on the real images predicts the labels.</summary>
    /// <param name="labels">The one-hot class or the attributes of each generated image.</param>
    /// <param name="realLabels">The same for the real images.</param>
    public static Estimate MeasureLabelFit(
        ImageDescription[] generated,
        float[][] labels,
        ImageDescription[] real,
        float[][] realLabels
    )
    {
        var known = Centre(real.Select(image => image.Features)).Transpose();
        var scatter = ColumnProducts.Compute(known, known);
        if (!double.IsFinite(scatter.Trace()))
        {
            return new(double.NaN, double.NaN);
        }

        var ridge = Math.Max(Tiny, scatter.Trace() / scatter.RowCount);
        scatter.SetDiagonal(scatter.Diagonal() + ridge);
        var weights = scatter.Cholesky().Solve(ColumnProducts.Compute(known, Centre(realLabels).Transpose()));
        var predicted = ColumnProducts.Compute(weights, Centre(generated.Select(image => image.Features)));
        return CountSwaps(ColumnProducts.Compute(predicted, Centre(labels)), labels);
    }

    /// <summary>
    /// Returns how often translations would fit each other's inputs better, by their layouts. It's 0 as soon as the inputs can be recognised, so a
    /// generator gains nothing by changing them less.
    /// </summary>
    public static Estimate MeasureInputFit(ImageDescription[] generated, ImageDescription[] inputs)
    {
        var correlations = ColumnProducts.Compute(NormaliseLayouts(generated), NormaliseLayouts(inputs));
        return CountSwaps(correlations, Array.ConvertAll(inputs, input => input.Layout));
    }

    /// <summary>Returns the gap of translations between two domains: up to 1 for losing the input, plus up to 1 for staying in its domain.</summary>
    /// <param name="generated">The translations into each domain.</param>
    /// <param name="inputs">Their inputs.</param>
    /// <param name="real">Real images of each domain.</param>
    public static Estimate MeasureDomainFit(
        ImageDescription[][] generated,
        ImageDescription[][] inputs,
        ImageDescription[][] real
    )
    {
        var domain = MeasureLabelFit(
            [.. generated[0], .. generated[1]],
            Label(generated),
            [.. real[0], .. real[1]],
            Label(real)
        );
        return Add(Average([.. generated.Zip(inputs, MeasureInputFit)]), Divide(domain, 2));

        static float[][] Label(ImageDescription[][] domains) =>
            [.. domains.SelectMany((images, number) => images.Select(_ => new float[] { number }))];
    }

    /// <summary>
    /// Looks at every two images with different conditions, and returns twice the share of those that would score higher with their conditions
    /// swapped. Ties count half. Returns 0 if there is only one condition.
    /// </summary>
    /// <param name="scores">[images, their conditions].</param>
    private static Estimate CountSwaps(Matrix<double> scores, float[][] conditions)
    {
        const double Rounding = 1e-9;
        var values = scores.AsColumnMajorArray();
        var count = conditions.Length;
        if (!Array.TrueForAll(values, double.IsFinite))
        {
            return new(double.NaN, double.NaN);
        }

        if (!FindOthers(0).Any())
        {
            return default;
        }

        // Each pair counts for both of its images, which doubles the error of the mean (Hoeffding, 1948).
        var mean = Estimate.Average([
            .. Enumerable.Range(0, count).Select(one => FindOthers(one).Average(other => Compare(one, other))),
        ]);
        return mean with { Error = 2 * mean.Error };

        IEnumerable<int> FindOthers(int one) =>
            Enumerable.Range(0, count).Where(other => !conditions[one].AsSpan().SequenceEqual(conditions[other]));

        double Compare(int one, int other)
        {
            var kept = values[(one * count) + one] + values[(other * count) + other];
            var swapped = values[(one * count) + other] + values[(other * count) + one];
            return Math.Abs(swapped - kept) < Rounding ? 1 : 1 + Math.Sign(swapped - kept);
        }
    }

    /// <summary>Returns the directions in which the layouts differ from their mean, [L, images].</summary>
    private static Matrix<double> NormaliseLayouts(ImageDescription[] images)
    {
        var centred = Centre(images.Select(image => image.Layout));
        foreach (var (image, squares) in ColumnProducts.SumSquares(centred).Index())
        {
            var layout = centred.AsColumnMajorArray().AsSpan(image * centred.RowCount, centred.RowCount);
            TensorPrimitives.Divide<double>(layout, Math.Sqrt(Math.Max(Tiny, squares)), layout);
        }

        return centred;
    }

    /// <summary>Returns the differences of rows from their mean, as columns.</summary>
    private static Matrix<double> Centre(IEnumerable<float[]> rows)
    {
        var joined = FeatureRows.Join(rows);
        return joined.Centre(joined.ComputeMean());
    }

    private static Estimate Add(Estimate one, Estimate other) =>
        new(one.Value + other.Value, double.Hypot(one.Error, other.Error));

    private static Estimate Divide(Estimate estimate, double divisor) =>
        new(estimate.Value / divisor, estimate.Error / divisor);
}
