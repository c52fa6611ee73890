using DivCo.Training.Data;
using DivCo.Training.Sampling;
using SkiaSharp;

namespace DivCo.Training.Pictures;

/// <summary>
/// The picture of samples that are points in the plane. It shows the data, and beside them the samples over the dimmed data.
/// Only the data decide the axes, so all steps and trials have the same.
/// </summary>
internal sealed class ScatterPlot
{
    private const int MostPoints = 1024;
    private const int MostBatches = 128;

    /// <summary>A larger tensor, such as an image, is slow to read for so many rows, and users want to see it.</summary>
    private const int MostValues = 64;

    private const int RowsPerRead = 32;
    private const int Side = 400;
    private const int Gap = 12;
    private const int HeadingHeight = SampleGrid.Gutter + (3 * SamplePicture.LineHeight);

    private static readonly Dot _bright = new(Radius: 1, Brightness: 100);
    private static readonly Dot _dimmed = new(Radius: 4, Brightness: 30);

    private readonly string[] _names;
    private readonly DataRow[] _rows;
    private readonly List<IReadOnlyList<RowTensor>> _data;

    /// <summary>Reads the real points.</summary>
    public ScatterPlot(SampleProbe probe, DataRows rows)
    {
        var chosen = rows.Choose(MostPoints);
        _names = [.. ListPlotted(probe).Select(output => output.Name)];
        _rows = Array.ConvertAll(chosen, rows.Get);
        _data = [.. chosen.Chunk(RowsPerRead).SelectMany(part => rows.Read(part, [.. _names, DataRow.Label]))];
    }

    /// <summary>Returns true if each sample is the generated version of a point of the data, and the data have no large tensors.</summary>
    public static bool CanShow(SampleProbe probe) =>
        ListPlotted(probe) is [_, ..] outputs
        && outputs.TrueForAll(one => IsPoint(one) && probe.Batch.Any(real => real.Name == one.Name && IsPoint(real)))
        && probe.Batch.All(real => real.Shape.Aggregate(1L, (values, side) => values * side) <= MostValues);

    /// <summary>Makes the samples, and returns a function that draws them as a <see cref="PictureFile"/>.</summary>
    public Func<byte[]> Prepare(Sampler sampler, ulong seed)
    {
        var probe = sampler.Probe;
        var count = (int)Math.Min(probe.IsRandom ? MostPoints : _rows.Length, (long)MostBatches * probe.Rows);
        var draws =
            from position in Enumerable.Range(0, count)
            let row = position % _rows.Length
            select new Draw(_rows[row], row, position / _rows.Length);
        var samples = sampler.Sample(draws, new(seed, SampleRequest.Shown)).Select(AddLabel).ToList();
        return () => EncodePng(_names, _data, samples);

        // A sample has nothing to do with the label of its row, unless it has read some of that row.
        IReadOnlyList<RowTensor> AddLabel(SampleResult sample, int position) =>
            probe.Inputs.Count == 0
                ? sample.Tensors
                : [.. sample.Tensors, .. _data[position % _rows.Length].Where(one => one.Field.Name == DataRow.Label)];
    }

    /// <summary>Draws two plots for each name. The same tensors give the same bytes.</summary>
    public static byte[] EncodePng(
        IReadOnlyList<string> names,
        IReadOnlyList<IReadOnlyList<RowTensor>> data,
        IReadOnlyList<IReadOnlyList<RowTensor>> samples
    )
    {
        const int Pitch = HeadingHeight + Side + Gap;
        using var bitmap = new SKBitmap(
            (2 * Side) + (3 * Gap),
            names.Count * Pitch,
            SKColorType.Rgb888x,
            SKAlphaType.Opaque
        );
        bitmap.GetPixelSpan().Fill(SampleGrid.GutterLevel);
        List<PictureRow> layout = [];
        foreach (var (row, name) in names.Index())
        {
            var real = ListPoints(data, name);
            var generated = ListPoints(samples, name);
            var frame = new Frame(Axis.Fit(real.Select(point => point.X)), Axis.Fit(real.Select(point => point.Y)));
            var top = (row * Pitch) + HeadingHeight;
            var left = new PictureCell(name, Draw: null, CellKind.Points, Gap, top, Side, Side, Sound: null);
            Clear(bitmap, left, [$"{name}, data", $"x {frame.X.Describe()}", $"y {frame.Y.Describe()}"]);
            Paint(bitmap, left, frame, real, _bright);

            var right = left with { Draw = 0, X = Side + (2 * Gap) };
            Clear(bitmap, right, [$"{name}, sample", .. DescribeMissing(generated, frame)]);
            Paint(bitmap, right, frame, real, _dimmed);
            Paint(bitmap, right, frame, generated, _bright);
            layout.Add(new(name, [left, right]));
        }

        return PictureFile.Encode(SampleGrid.Encode(bitmap), layout, sounds: []);
    }

    private static List<TensorField> ListPlotted(SampleProbe probe) =>
        [.. probe.Outputs.Where(output => output.Name != DataRow.Label)];

    private static bool IsPoint(TensorField field) => field is { IsInteger: false, Shape: [2] };

    private static List<Point> ListPoints(IEnumerable<IReadOnlyList<RowTensor>> rows, string name) =>
        [
            .. from row in rows
            let label = DataRows.FindClass([.. row.Where(one => one.Field.Name == DataRow.Label).Take(1)])
            from tensor in row
            where tensor.Field.Name == name && IsPoint(tensor.Field)
            let values = tensor.ToFloats()
            select new Point(values[0], values[1], label),
        ];

    private static IEnumerable<string> DescribeMissing(List<Point> points, Frame frame)
    {
        var finite = points.FindAll(point => float.IsFinite(point.X) && float.IsFinite(point.Y));
        var outside = finite.Count(point => !frame.Contains(point));
        if (outside > 0)
        {
            yield return $"{outside} of {points.Count} outside";
        }

        if (finite.Count < points.Count)
        {
            yield return $"{points.Count - finite.Count} of {points.Count} not finite";
        }
    }

    /// <summary>Makes a cell black, and writes its heading.</summary>
    private static void Clear(SKBitmap bitmap, PictureCell cell, string[] heading)
    {
        bitmap.Erase(SKColors.Black, SKRectI.Create(cell.X, cell.Y, Side, Side));
        SamplePicture.Write(bitmap, new RowNames(heading), cell.X, cell.Y - HeadingHeight + SampleGrid.Gutter);
    }

    /// <summary>Paints whole pixels, because smooth edges may differ between processors.</summary>
    private static void Paint(SKBitmap bitmap, PictureCell cell, Frame frame, List<Point> points, Dot dot)
    {
        var bounds = SKRectI.Create(cell.X, cell.Y, Side, Side);
        foreach (var point in points.Where(frame.Contains))
        {
            var area = SKRectI.Create(
                bounds.Left + frame.X.ToPixel(point.X),
                bounds.Bottom - 1 - frame.Y.ToPixel(point.Y),
                1,
                1
            );
            area.Inflate(dot.Radius, dot.Radius);
            bitmap.Erase(ChooseColour(point.Label, dot.Brightness), SKRectI.Intersect(area, bounds));
        }
    }

    /// <summary>Returns grey without a label. The hues start with yellow and cyan, because many people confuse red and green.</summary>
    private static SKColor ChooseColour(int? label, int brightness) =>
        label is { } number
            ? SKColor.FromHsv(SampleGrid.ChooseHue(number + 3).Hue, 70, brightness)
            : SKColor.FromHsv(0, 0, brightness);

    private readonly record struct Point(float X, float Y, int? Label);

    private readonly record struct Dot(int Radius, int Brightness);

    private sealed record Frame(Axis X, Axis Y)
    {
        public bool Contains(Point point) => X.Contains(point.X) && Y.Contains(point.Y);
    }

    private readonly record struct Axis(double Low, double High)
    {
        /// <summary>Returns the range of the middle 98% of the finite values, and a quarter more at each end.</summary>
        public static Axis Fit(IEnumerable<float> values)
        {
            var sorted = values.Where(float.IsFinite).DefaultIfEmpty().Order().ToList();
            var outliers = sorted.Count / 100;
            double low = sorted[outliers];
            double high = sorted[^(outliers + 1)];
            var margin = high > low ? (high - low) / 4 : Math.Max(1, Math.Abs(low));
            return new(low - margin, high + margin);
        }

        public bool Contains(float value) => value >= Low && value <= High;

        public int ToPixel(float value) => (int)Math.Round((value - Low) / (High - Low) * (Side - 1));

        public string Describe() => $"{SamplePicture.Format((float)Low)} to {SamplePicture.Format((float)High)}";
    }
}
