using DivCo.Protocol;
using DivCo.Training.Data;
using SkiaSharp;
using static System.FormattableString;

namespace DivCo.Training.Export;

/// <summary>
/// The picture of a user's step. Each of its rows shows the tensors of a row of the data, and each sample beside the tensor with its name. Headings have the
/// name of each tensor, and the range of the values unless it's an image.
/// </summary>
internal sealed class StepPicture
{
    public const int MostDraws = 8;

    private const int MostTensors = 32; // of the data, and of the samples
    private const int Gutter = SampleGrid.Gutter;
    private const int Gap = 12; // between two tensors
    private const int LeastWidth = 32;
    private const int NumberWidth = 120;
    private const int DrawsWidth = 1536; // More than two draws must fit into this many pixels.
    private const int LineHeight = RowNames.Height + Gutter;

    private readonly List<string> _rows = [];
    private readonly OrderedDictionary<(string Name, bool IsSample), Column> _columns = [];

    private StepPicture() { }

    /// <summary>Returns the picture as PNG. The same tensors give the same bytes.</summary>
    /// <param name="rows">At least one row. Tensors that only some of them have are left out, and so are empty ones.</param>
    /// <param name="isImage">Returns true for [channels, H, W] in [-1, 1].</param>
    public static byte[] Encode(IReadOnlyList<Row> rows, Func<TensorField, bool> isImage)
    {
        var picture = new StepPicture();
        picture._rows.AddRange(rows.Select(row => row.Caption));
        picture.AddColumns([.. rows.Select(row => row.Data)], isSample: false, isImage);
        picture.AddColumns([.. rows.SelectMany(row => row.Draws)], isSample: true, isImage);
        return picture.EncodePng();
    }

    private void AddColumns(List<IReadOnlyList<RowTensor>> cells, bool isSample, Func<TensorField, bool> isImage)
    {
        var columns = cells
            .SelectMany(tensors => tensors)
            .Where(tensor => tensor.Bytes.Length > 0)
            .GroupBy(tensor => tensor.Field.Name)
            .Where(column => column.Count() == cells.Count)
            .Take(MostTensors);
        foreach (var column in columns)
        {
            var hasImages = column.All(tensor => isImage(tensor.Field));
            var views = column.Select(tensor => TensorView.Create(tensor.Field, tensor.ToFloats(), hasImages));
            _columns.Add((column.Key, isSample), new Column(column.Key, isSample, hasImages, [.. views]));
        }
    }

    private byte[] EncodePng()
    {
        var labels = new RowNames(_rows);
        var height = ChooseHeight();
        var samplesWidth = _columns.Values.Where(one => one.IsSample).Sum(one => ChooseWidth(one.Views[0], height));
        var draws = Math.Max(2, DrawsWidth / Math.Max(1, samplesWidth));
        var columns = _columns
            .Values.GroupBy(column => column.Name)
            .OrderBy(named => named.Any(one => one.IsSample))
            .SelectMany(named => named);
        var blocks = columns.Select(column => Arrange(column, height, draws)).ToList();
        var top = Gutter + (blocks.Select(block => block.Heading.Count).DefaultIfEmpty().Max() * LineHeight);
        using var bitmap = new SKBitmap(
            labels.Width + blocks.Sum(block => Gap + block.Width),
            top + (_rows.Count * (height + Gutter)),
            SKColorType.Rgb888x,
            SKAlphaType.Opaque
        );
        bitmap.GetPixelSpan().Fill(SampleGrid.GutterLevel);
        for (var row = 0; row < _rows.Count; row++)
        {
            Write(bitmap, labels, row, left: 0, top + (row * (height + Gutter)) + (height / 2));
        }

        var left = labels.Width + Gap;
        foreach (var block in blocks)
        {
            Paint(bitmap, block, left, top);
            left += block.Width + Gap;
        }

        return SampleGrid.Encode(bitmap);
    }

    /// <summary>Returns the height of all rows. Smaller maps are enlarged to it, so that they can be compared with the highest one.</summary>
    private int ChooseHeight()
    {
        var highest = _columns.Values.Select(column => column.Views[0].Size.Height).DefaultIfEmpty(1).Max();
        return highest * SampleGrid.ScaleOf(new(highest, 1));
    }

    private static int ChooseWidth(TensorView view, int height) =>
        view.Kind switch
        {
            ViewKind.Number => NumberWidth,
            ViewKind.Curves => view.Size.Width,
            _ => Math.Clamp(view.Size.Width * height / view.Size.Height, LeastWidth, TensorView.MaxWidth),
        };

    private Block Arrange(Column column, int height, int mostDraws)
    {
        // A sample gets the range of the real tensor, so both look alike if they are.
        var range = _columns.GetValueOrDefault((column.Name, false), column).FindRange();
        List<string> heading = [column.Name, column.IsSample ? "sample" : "data"];
        if (!column.IsImage && column.Views[0].Kind != ViewKind.Number)
        {
            heading.Add($"{Format(range.Low)} to {Format(range.High)}");
        }

        var cell = new ImageSize(height, ChooseWidth(column.Views[0], height));
        var rows = column.Views.Chunk(column.Views.Count / _rows.Count).Select(row => row.Take(mostDraws).ToArray());
        return new Block(new RowNames(heading), cell, range, [.. rows]);
    }

    private static string Format(float value) =>
        Math.Abs(value) is >= 100 and < 1e7f ? Invariant($"{value:0}") : Invariant($"{value:g3}");

    private static void Paint(SKBitmap bitmap, Block block, int left, int top)
    {
        for (var line = 0; line < block.Heading.Count; line++)
        {
            Write(bitmap, block.Heading, line, left, Gutter + (line * LineHeight) + (LineHeight / 2));
        }

        foreach (var (row, views) in block.Rows.Index())
        {
            foreach (var (draw, view) in views.Index())
            {
                var x = left + (draw * (block.Cell.Width + Gutter));
                var y = top + (row * (block.Cell.Height + Gutter));
                Copy(view.Draw(block.Cell, block.Range), block.Cell, bitmap, x, y);
                if (view is { Kind: ViewKind.Number, Values: [var number] })
                {
                    Write(bitmap, new RowNames([Format(number)]), line: 0, x, y + (block.Cell.Height / 2));
                }
            }
        }
    }

    private static void Copy(float[] image, ImageSize size, SKBitmap bitmap, int left, int top)
    {
        var stride = bitmap.RowBytes;
        var bytes = bitmap.BytesPerPixel;
        var corner = bitmap.GetPixelSpan()[((top * stride) + (left * bytes))..];
        for (var i = 0; i < image.Length; i++)
        {
            var (colour, pixel) = Math.DivRem(i, size.Pixels);
            var (y, x) = Math.DivRem(pixel, size.Width);
            corner[(y * stride) + (x * bytes) + colour] = SampleGrid.Level(image[i]);
        }
    }

    private static void Write(SKBitmap bitmap, RowNames lines, int line, int left, int middle)
    {
        var pixels = bitmap.GetPixelSpan()[(left * bitmap.BytesPerPixel)..];
        lines.Write(line, pixels, bitmap.RowBytes, bitmap.BytesPerPixel, middle);
    }

    /// <param name="Draws">The tensors of each sample. All rows have equally many samples.</param>
    public sealed record Row(string Caption, IReadOnlyList<RowTensor> Data, List<IReadOnlyList<RowTensor>> Draws);

    /// <param name="Views">The tensor in each row, with all draws of one row before those of the next.</param>
    private sealed record Column(string Name, bool IsSample, bool IsImage, List<TensorView> Views)
    {
        public (float Low, float High) FindRange()
        {
            var values = Views.SelectMany(view => view.Values).Where(float.IsFinite).DefaultIfEmpty();
            return IsImage ? (-1, 1) : (values.Min(), values.Max());
        }
    }

    /// <summary>A column with its place in the picture.</summary>
    private sealed record Block(RowNames Heading, ImageSize Cell, (float Low, float High) Range, TensorView[][] Rows)
    {
        public int Width => Math.Max(Heading.Width, Rows[0].Length * (Cell.Width + Gutter));
    }
}
