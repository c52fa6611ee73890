using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Sweeps;
using DivCo.Tasks.Evaluation.FeatureNets;
using DivCo.Tasks.Evaluation.Metrics;
using DivCo.Tasks.Sampling;

namespace DivCo.Tasks.Evaluation;

/// <summary>
/// The choice of images for the default metric: see <see cref="ImageDistance"/>. The real images and the conditions depend only on the data, and
/// everything is computed in fixed batches. So the same weights always get the same values.
/// </summary>
/// <param name="heldOut">Null if there are no held-out rows.</param>
internal sealed class DistanceJudge(DataRows training, DataRows? heldOut, CancellationToken abort)
{
    /// <summary>More classes would get too few real images each to be recognised.</summary>
    private const int MostClasses = 32;

    private const int MostDescribed = 16;

    private static readonly DatasetMemo<Reference> _shared = new();

    /// <summary>Returns the comparison with the held-out rows, or with the training rows if those are too few.</summary>
    public Comparison ChooseComparison(Sampler sampler)
    {
        var comparison = new Comparison(heldOut ?? training, sampler.IsRandom);
        var fewest = Enumerable.Range(0, comparison.Names.Count).Min(comparison.CountReal);
        return fewest >= HeldOutShare.LeastImages ? comparison : new(training, sampler.IsRandom);
    }

    /// <summary>Makes and describes the samples.</summary>
    /// <returns>A function that computes the metrics, and no longer needs the sampler.</returns>
    public Func<MetricSet> Prepare(Sampler sampler, ulong seed)
    {
        var comparison = ChooseComparison(sampler);
        var directions = comparison.Names.Select(Generate).ToArray();
        var badRow = directions.Select(one => FindBadRow(comparison, one)).FirstOrDefault(row => row is not null);
        return () => Compare(comparison, directions).Blame(badRow);

        Direction Generate(string name, int direction)
        {
            var sources = GetReference(sampler, comparison, comparison.GetSource(name));
            var samples = comparison.Classes is null
                ? Repeat(comparison, sources, direction)
                : Spread(comparison, sources);
            var draws = samples.Select(sample => comparison.CreateDraw(sample.Condition, sample.Number));
            var images = sampler.Sample(draws, new(seed, [name])).Select(result => result[name].Values);
            return new(
                Describe(sampler, comparison, images),
                samples,
                sources,
                GetReference(sampler, comparison, name)
            );
        }
    }

    /// <summary>Gives each of some inputs the same number of samples. The first samples of all inputs come first.</summary>
    private static Sample[] Repeat(Comparison comparison, Reference sources, int direction)
    {
        var inputs = Math.Min(SampleCounts.Inputs, sources.Rows.Length);
        return
        [
            .. from number in Enumerable.Range(0, SampleCounts.CountDraws(comparison, inputs))
            from input in Enumerable.Range(0, inputs)
            let source = input * sources.Rows.Length / inputs
            select new Sample(comparison.GetCondition(direction, sources.Rows[source]), number, source),
        ];
    }

    /// <summary>Spreads the samples evenly over real images. The first samples of all conditions come first.</summary>
    private static Sample[] Spread(Comparison comparison, Reference sources)
    {
        var count = SampleCounts.WithoutInputs;
        if (!comparison.IsRandom)
        {
            // More samples would be repeats. An error needs two.
            count = Math.Clamp(sources.Rows.Length, 2, count);
        }

        return
        [
            .. from sample in Enumerable.Range(0, count)
            let source = sample * sources.Rows.Length / count
            group source by comparison.GetCondition(direction: 0, sources.Rows[source]) into ofCondition
            from one in ofCondition.Index()
            orderby one.Index
            select new Sample(ofCondition.Key, one.Index, one.Item),
        ];
    }

    /// <summary>Returns a one-hot vector for the class of each row. Null if all have the same.</summary>
    private static float[][]? FindLabels(LabelledImages images, int[] rows)
    {
        var labels = Array.ConvertAll(rows, images.Label);
        var classes = labels.Distinct().ToArray();
        return classes.Length == 1 ? null : Array.ConvertAll(labels, Encode);

        float[] Encode(int label) => Array.ConvertAll(classes, one => one == label ? 1f : 0f);
    }

    /// <summary>Returns the metric and its parts. The fit is missing if it can't be measured.</summary>
    private static Dictionary<string, double> Measure(Comparison comparison, Direction[] directions)
    {
        var realism = ImageDistance.Average([
            .. directions.Select(one => ImageDistance.MeasureRealism(one.Generated, one.Real.Images)),
        ]);
        var first = directions[0];
        if (comparison.Fit == FitKind.Target)
        {
            var energy = ImageDistance.MeasureTargetFit(first.Draws, first.SourceImages);
            return ImageDistance.ReportPairs(realism, energy);
        }

        Estimate? fit = comparison.Fit switch
        {
            FitKind.Label when first.Real.Labels is { } labels => ImageDistance.MeasureLabelFit(
                first.Generated,
                Array.ConvertAll(first.Samples, sample => labels[sample.Source]),
                first.Real.Images,
                labels
            ),
            FitKind.Input => ImageDistance.MeasureDomainFit(
                Array.ConvertAll(directions, one => one.Generated),
                Array.ConvertAll(directions, MeasureInputFit),
                Array.ConvertAll(directions, one => one.Real.Images)
            ),
            FitKind.Label or FitKind.Target => null,
        };
        return ImageDistance.Report(realism, fit);

        static Estimate MeasureInputFit(Direction one) => ImageDistance.MeasureInputFit(one.Draws, one.SourceImages);
    }

    /// <summary>Names the first row whose sample or real image isn't finite. Null if there is none.</summary>
    private string? FindBadRow(Comparison comparison, Direction direction)
    {
        var rows = direction.Samples.Select(sample => direction.Sources.Rows[sample.Source]);
        var first = rows.Zip(direction.Generated)
            .Concat(direction.Real.Rows.Zip(direction.Real.Images))
            .Where(image => !Array.TrueForAll(image.Second.Thumbnail, float.IsFinite))
            .Min(image => (int?)image.First);
        return first is { } row ? comparison.Rows.Describe(row, comparison.Rows != training) : null;
    }

    private MetricSet Compare(Comparison comparison, Direction[] directions)
    {
        var metrics = Measure(comparison, directions);
        ImageDescription[] generated = [.. directions.SelectMany(one => one.Generated)];

        // For the input of a training row, a copy of its target is the right answer.
        var mayCopy = comparison.Fit == FitKind.Target && comparison.Rows == training;
        if (!mayCopy && TrainingCopies.Measure(generated, new(training, comparison.IsRandom), abort) is { } share)
        {
            metrics[MetricNames.CopiedShare] = share;
        }

        Dictionary<string, string> leftOut = [];
        if (!metrics.ContainsKey(MetricNames.FitGap))
        {
            leftOut[MetricNames.FitGap] = "needs two classes or more";
        }

        var against = CountText.Format(
            directions.Sum(one => one.Real.Images.Length),
            comparison.Rows == training ? "training image" : "validation image"
        );
        var net = comparison.Form.ArePhotos ? "ResNet18" : "fixed filters";
        return new(net, $"{against}, with {generated.Length} samples", metrics)
        {
            LeftOut = leftOut,
            Images = generated.Length,
        };
    }

    /// <summary>Chooses and describes real images, unless that was done before.</summary>
    private Reference GetReference(Sampler sampler, Comparison comparison, string name)
    {
        var data = comparison.Rows;

        // Pairs take only the targets of the sampled inputs. Among further targets, a generator would gain by straying from its inputs.
        var most = comparison.Fit == FitKind.Target ? SampleCounts.Inputs : SampleCounts.Real / comparison.Names.Count;
        var key = $"{name} {comparison.Form} {comparison.Fit} {most} {data == training}";
        return _shared.GetOrCompute(data.Dataset, key, Read, abort);

        Reference Read()
        {
            var classes = comparison.Classes;
            var rows = classes is null
                ? RealImages.Choose(data.CountDifferent(name), most, seed: 0)
                : data.ChooseByClass(most, MostClasses);

            // The other workers may have these descriptions already, so they can't help.
            var images = Describe(sampler.Alone, comparison, comparison.ReadReal(name, rows));
            return new(rows, images, classes is null ? null : FindLabels(classes, rows));
        }
    }

    private ImageDescription[] Describe(Sampler sampler, Comparison comparison, IEnumerable<float[]> images)
    {
        var results = sampler.Share(images.Chunk(comparison.CountBatch(MostDescribed)), DescribeBatch);
        return [.. results.Select(result => Unpack(result.Tensors))];

        IReadOnlyList<SampleResult> DescribeBatch(float[][] batch)
        {
            abort.ThrowIfCancellationRequested();
            var described = sampler.Features.Describe(comparison.Form, Comparison.Join(batch));
            var thumbnails = batch.Select(image => ImageDescription.CreateThumbnail(image, comparison.Form.Size));
            return [.. described.Zip(thumbnails, (one, thumbnail) => Pack(one.Features, one.Layout, thumbnail))];
        }

        static SampleResult Pack(params float[][] parts) =>
            new(Array.ConvertAll(parts, part => new RowTensor("", [part.Length], part)));

        static ImageDescription Unpack(IReadOnlyList<RowTensor> parts) =>
            new(parts[0].Values, parts[1].Values, parts[2].Values);
    }

    /// <summary>An image to generate.</summary>
    /// <param name="Number">Distinguishes the samples of the condition.</param>
    /// <param name="Source">Position of the real image that provides the condition.</param>
    private sealed record Sample(int Condition, int Number, int Source);

    /// <summary>Real images with their rows.</summary>
    /// <param name="Labels">Null unless the fit is measured by labels.</param>
    private sealed record Reference(int[] Rows, ImageDescription[] Images, float[][]? Labels);

    /// <summary>The generated images with one name.</summary>
    /// <param name="Sources">The real images that provide their conditions.</param>
    /// <param name="Real">The real images that they should look like.</param>
    private sealed record Direction(ImageDescription[] Generated, Sample[] Samples, Reference Sources, Reference Real)
    {
        /// <summary>The source of each condition.</summary>
        public ImageDescription[] SourceImages =>
            [.. Samples.Where(sample => sample.Number == 0).Select(sample => Sources.Images[sample.Source])];

        /// <summary>The generated images as [draws][conditions], if all conditions have equally many.</summary>
        public ImageDescription[][] Draws => [.. Generated.Chunk(SourceImages.Length)];
    }
}
