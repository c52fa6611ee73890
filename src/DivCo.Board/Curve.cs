namespace DivCo.Board;

/// <summary>
/// The values of one metric, reduced to what a chart can show. Neighbouring reports share a bucket, which keeps their extremes, so no spike is lost.
/// </summary>
/// <param name="mostBuckets">An even number. The size of a curve only depends on it, however long the trial is.</param>
internal sealed class Curve(int mostBuckets)
{
    private List<Bucket> _buckets = [];
    private int _reportsPerBucket = 1;
    private Point? _first,
        _last;
    private Curve? _gaps;

    /// <summary>The value of the latest report, even if it isn't finite.</summary>
    public Point Latest { get; private set; } = new(-1, double.NaN);

    /// <summary>True if the reports have means, as those of a training loss do.</summary>
    public bool HasMeans { get; private set; }

    /// <summary>Adds a report. A step that the curve already has is ignored, because a checkpoint repeats the losses of its step.</summary>
    /// <param name="mean">The mean since the last report. Null if the metric has none.</param>
    /// <param name="peak">The largest value since the last report. Null if the metric has none.</param>
    public void Add(Point point, double? mean = null, Point? peak = null)
    {
        HasMeans |= mean is not null;
        var isNewest = point.Step > Latest.Step;
        Latest = isNewest ? point : Latest;
        if (!double.IsFinite(mean ?? 0))
        {
            // The peak knows the step between two reports, except that of a negative infinity.
            AddGap(peak is { } broken && !double.IsFinite(broken.Value) ? broken.Step : point.Step);
        }

        if (!double.IsFinite(point.Value))
        {
            AddGap(point.Step);
            return;
        }

        // The metrics of a trial's start may arrive after later ones.
        if (_first is not { } first || point.Step < first.Step)
        {
            _first = point;
        }

        if (isNewest)
        {
            _last = point;
            var finiteMean = mean is { } number && double.IsFinite(number) ? number : point.Value;
            var finitePeak = peak is { } top && double.IsFinite(top.Value) ? top : point;
            Append(new(point, point, finitePeak, point.Step, finiteMean, Count: 1));
        }
    }

    /// <summary>Returns reported values, by step: the first, the last, and the extremes of each bucket.</summary>
    public IEnumerable<Point> ListPoints() =>
        _buckets
            .SelectMany(bucket => new Point?[] { bucket.Lowest, bucket.Highest })
            .Concat([_first, _last])
            .OfType<Point>()
            .Distinct()
            .OrderBy(point => point.Step);

    /// <summary>Returns steps whose value was NaN or infinite. Of very many, returns the first, the last, and some between them.</summary>
    public IEnumerable<int> ListGaps() => _gaps?.ListPoints().Select(point => point.Step) ?? [];

    /// <summary>Returns the mean of each bucket at its last step, so that no value appears before it was reported.</summary>
    public IEnumerable<Point> ListMeans() =>
        _buckets.Select(bucket => new Point(bucket.LastStep, bucket.MeanSum / bucket.Count));

    /// <summary>Returns the largest value of each bucket, including the steps between its reports.</summary>
    public IEnumerable<Point> ListPeaks() => _buckets.Select(bucket => bucket.Peak);

    private void AddGap(int step)
    {
        _gaps ??= new(mostBuckets);
        _gaps.Add(new(step, 0));
    }

    private void Append(Bucket report)
    {
        if (_buckets is [.., var open] && open.Count < _reportsPerBucket)
        {
            _buckets[^1] = open.Merge(report);
            return;
        }

        if (_buckets.Count == mostBuckets)
        {
            _buckets = [.. _buckets.Chunk(2).Select(pair => pair[0].Merge(pair[1]))];
            _reportsPerBucket *= 2;
        }

        _buckets.Add(report);
    }

    internal readonly record struct Point(int Step, double Value);

    private readonly record struct Bucket(
        Point Lowest,
        Point Highest,
        Point Peak,
        int LastStep,
        double MeanSum,
        int Count
    )
    {
        public Bucket Merge(Bucket next) =>
            new(
                next.Lowest.Value < Lowest.Value ? next.Lowest : Lowest,
                next.Highest.Value > Highest.Value ? next.Highest : Highest,
                next.Peak.Value > Peak.Value ? next.Peak : Peak,
                next.LastStep,
                MeanSum + next.MeanSum,
                Count + next.Count
            );
    }
}
