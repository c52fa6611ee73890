using System.Numerics.Tensors;
using DivCo.Formats;
using DivCo.Sweeps;
using DivCo.Tasks.Evaluation.FeatureNets;
using MathNet.Numerics.LinearAlgebra;

namespace DivCo.Tasks.Evaluation.Metrics;

/// <summary>
/// The formulas of the default metric. It adds up two gaps: one asks whether images look real, the other whether they fit their conditions.
/// Neither rewards a generator for varying less than the data. The sum is NaN if a pixel is NaN.
/// </summary>
internal static class ImageDistance
{
    /// <summary>Up to this value of <see cref="CountSwaps"/>, images clearly depend on their conditions.</summary>
    private const double Recognisable = 0.5;

    /// <summary>The same for translations. It's stricter, because nothing else compares them with their inputs.</summary>
    private const double RecognisableTranslation = 0.25;

    /// <summary>The penalty for ignoring the input of a pair. It exceeds both gaps of a briefly trained generator together.</summary>
    private const double IgnoredInput = 4;

    /// <summary>
    /// The weight of realism for pairs. The energy score pays for any variety, so with a weight of 1, colourful smears beat plausible images that
    /// vary little. See docs/metrics.md.
    /// </summary>
    private const double RealismOfPairs = 2;

    private const double Tiny = 1e-12;

    /// <summary>Returns the metric, its error and its parts by their names.</summary>
    /// <param name="fit">Null if it can't be measured.</param>
    public static Dictionary<string, double> Report(Estimate realism, Estimate? fit, double realismWeight = 1)
    {
        var sum = Add(Divide(realism, 1 / realismWeight), fit ?? default);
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

    /// <summary>Returns the result of <see cref="Report"/> for inputs with targets, with their spread ratio.</summary>
    public static Dictionary<string, double> ReportPairs(Estimate realism, EnergyScore energy) =>
        new(Report(realism, energy.Score, RealismOfPairs)) { [MetricNames.SpreadRatio] = energy.SpreadRatio };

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

    /// <summary>Returns the energy score of the layouts, plus a penalty if the samples have little to do with their input images.</summary>
    /// <remarks>
    /// If the input leaves much open, the energy score alone prefers real images of other inputs to a generator that follows its input, but ignores
    /// its latent. The penalty is 0 for all generators whose targets can be recognised, so among them the score stays proper.
    /// </remarks>
    /// <param name="draws">[draws][inputs].</param>
    public static EnergyScore MeasureTargetFit(ImageDescription[][] draws, ImageDescription[] targets)
    {
        var energy = EnergyScore.Measure(
            targets.Select((_, input) => Array.ConvertAll(draws, draw => draw[input].Layout)),
            Array.ConvertAll(targets, target => target.Layout)
        );

        // Pixels show a small given part, as in outpainting, which the network's wide view blurs.
        var byLayout = MeasureConfusion(draws, targets, image => image.Layout, Recognisable);
        var byPixels = MeasureConfusion(draws, targets, image => image.Thumbnail, Recognisable);
        var ignored = byPixels.Value < byLayout.Value ? byPixels : byLayout;
        return energy with { Score = Add(energy.Score, Divide(ignored, 1 / IgnoredInput)) };
    }

    /// <summary>
    /// Returns how often images would fit each other's labels better. A ridge regression on the real images predicts the labels. The result is at
    /// least that of real images, so a generator gains nothing by making only the most typical images of a class.
    /// </summary>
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
        var regression = scatter.Cholesky().Solve(known.Transpose());
        var answers = Centre(realLabels).Transpose();
        var weights = ColumnProducts.Compute(regression.Transpose(), answers);
        var predicted = ColumnProducts.Compute(weights, Centre(generated.Select(image => image.Features)));
        var swaps = CountSwaps(ColumnProducts.Compute(predicted, Centre(labels)), labels);

        // A class with one or two real images can't be recognised without them. That must not hide a generator's wrong classes.
        var leftOut = PredictLeftOut(ColumnProducts.Compute(regression, known.Transpose()), answers);
        var realSwaps = CountSwaps(ColumnProducts.Compute(leftOut, Centre(realLabels)), realLabels);
        return swaps with { Value = Math.Max(swaps.Value, Math.Min(realSwaps.Value, Recognisable)) };
    }

    /// <summary>
    /// Returns about 1 if translations have nothing to do with their inputs. It's 0 as soon as the inputs can be recognised, so a generator gains
    /// nothing by changing them less, or by varying less.
    /// </summary>
    /// <param name="draws">[draws][inputs].</param>
    public static Estimate MeasureInputFit(ImageDescription[][] draws, ImageDescription[] inputs) =>
        MeasureConfusion(draws, inputs, image => image.Layout, RecognisableTranslation);

    /// <summary>Returns the gap of translations between two domains: up to 1 for losing the input, plus up to 1 for staying in its domain.</summary>
    /// <param name="generated">The translations into each domain.</param>
    /// <param name="inputFits">Their results of <see cref="MeasureInputFit"/>.</param>
    /// <param name="real">Real images of each domain.</param>
    public static Estimate MeasureDomainFit(
        ImageDescription[][] generated,
        Estimate[] inputFits,
        ImageDescription[][] real
    )
    {
        var domain = MeasureLabelFit(
            [.. generated[0], .. generated[1]],
            Label(generated),
            [.. real[0], .. real[1]],
            Label(real)
        );
        return Add(Average(inputFits), Divide(domain, 2));

        static float[][] Label(ImageDescription[][] domains) =>
            [.. domains.SelectMany((images, number) => images.Select(_ => new float[] { number }))];
    }

    /// <summary>Returns the labels that a regression without each image would predict for it, [labels, images] (Allen, 1974).</summary>
    /// <param name="influences">The hat matrix of the centred regression, [images, images].</param>
    /// <param name="answers">The centred labels, [images, labels].</param>
    private static Matrix<double> PredictLeftOut(Matrix<double> influences, Matrix<double> answers)
    {
        var own = influences.Diagonal() + (1.0 / answers.RowCount);
        return ColumnProducts
            .Compute(answers, influences)
            .MapIndexed(
                (label, image, fitted) => (fitted - (own[image] * answers[image, label])) / (1 - own[image]),
                Zeros.Include
            );
    }

    /// <summary>Returns how often samples would fit each other's real images better: 0 up to a tolerance, and 1 for chance.</summary>
    /// <param name="draws">[draws][real images].</param>
    /// <param name="read">Returns the values by which images are compared.</param>
    private static Estimate MeasureConfusion(
        ImageDescription[][] draws,
        ImageDescription[] real,
        Func<ImageDescription, float[]> read,
        double tolerance
    )
    {
        var samples = Array.ConvertAll(draws, draw => Centre(draw.Select(read)));
        var weights = MeasureAgreement(samples);
        var correlations = new ColumnProducts(Normalise(Centre(real.Select(read)), weights));
        float[][] conditions = [.. real.Select(image => image.Layout)];
        var swaps = Average([
            .. samples.Select(draw => CountSwaps(correlations.Multiply(Normalise(draw, weights)), conditions)),
        ]);
        return swaps.Value <= tolerance
            ? default
            : Divide(swaps with { Value = swaps.Value - tolerance }, 1 - tolerance);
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

    /// <summary>
    /// Returns the share of each value's variance that comes from the input (the intraclass correlation). Without these weights, the values that the
    /// latent decides would hide the input, and variety would be punished.
    /// </summary>
    /// <param name="draws">The centred values of each draw, [values, inputs].</param>
    private static double[] MeasureAgreement(Matrix<double>[] draws)
    {
        if (draws is [var only])
        {
            return [.. Enumerable.Repeat(1.0, only.RowCount)];
        }

        var squares = new double[draws[0].RowCount];
        var squaredSums = new double[squares.Length];
        var sum = new double[squares.Length];
        for (var input = 0; input < draws[0].ColumnCount; input++)
        {
            Array.Clear(sum);
            foreach (var draw in draws)
            {
                var values = GetColumn(draw, input);
                TensorPrimitives.Add<double>(sum, values, sum);
                TensorPrimitives.FusedMultiplyAdd<double>(values, values, squares, squares);
            }

            TensorPrimitives.FusedMultiplyAdd<double>(sum, sum, squaredSums, squaredSums);
        }

        return
        [
            .. squaredSums.Zip(squares, (all, own) =>
                Math.Max(0, all - own) / Math.Max(Tiny, own) / (draws.Length - 1)
            ),
        ];
    }

    /// <summary>Weights the rows of a matrix, and scales its columns to length 1. It changes and returns that matrix.</summary>
    private static Matrix<double> Normalise(Matrix<double> images, double[] weights)
    {
        for (var image = 0; image < images.ColumnCount; image++)
        {
            var values = GetColumn(images, image);
            TensorPrimitives.Multiply<double>(values, weights, values);
        }

        foreach (var (image, squares) in ColumnProducts.SumSquares(images).Index())
        {
            var values = GetColumn(images, image);
            TensorPrimitives.Divide<double>(values, Math.Sqrt(Math.Max(Tiny, squares)), values);
        }

        return images;
    }

    private static Span<double> GetColumn(Matrix<double> matrix, int column) =>
        matrix.AsColumnMajorArray().AsSpan(column * matrix.RowCount, matrix.RowCount);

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
