using DivCo.Protocol;
using DivCo.Training.Config;
using DivCo.Training.Tasks;
using SkiaSharp;
using static System.FormattableString;
using TaskNames = DivCo.Training.Rules.Tasks;

namespace DivCo.Training.Export;

/// <summary>
/// The picture of a trial's samples. Each of its rows shows the tensors of a row of the data, and each sample beside the tensor with its name. Headings have the
/// name of each tensor, and the range of the values unless it's an image.
/// </summary>
internal sealed class SamplePicture
{
    public const int MostDraws = 8;

    private const int MostTensors = 32; // of the data, and of the samples
    private const int Gutter = SampleGrid.Gutter;
    private const int Gap = 12; // between two tensors
    private const int LeastWidth = 32;
    private const int NumberWidth = 120;
    private const int DrawsWidth = 1536; // More than two draws must fit into this many pixels.
    private const int LineHeight = RowNames.Height + Gutter;

    private readonly TrainingConfig _config;
    private readonly List<Row> _rows;

    /// <summary>Reads the first rows, and keeps only what the picture shows of them.</summary>
    /// <param name="rows">At least one row. Tensors that only some of them have are left out, and so are empty ones.</param>
    public SamplePicture(TrainingConfig config, IEnumerable<DataRow> rows)
    {
        _config = config;
        _rows = [.. rows.Take(GanTask.LargestPicture).Select(ReadRow)];

        Row ReadRow(DataRow row) => new(row.Caption, CreateCells(row.Read().Where(IsDrawn)), []);

        // The caption has the class.
        bool IsDrawn(RowTensor tensor) =>
            tensor.Field.Name != DataRow.Label || config.Task != TaskNames.ClassConditional;
    }

    /// <summary>Adds a sample, if the picture has room for it. In the end, all rows must have equally many.</summary>
    public void AddDraw(int row, IEnumerable<RowTensor> tensors)
    {
        if (row < _rows.Count && _rows[row].Draws.Count < MostDraws)
        {
            _rows[row].Draws.Add(CreateCells(tensors));
        }
    }

    /// <summary>Returns the picture as PNG. The same tensors give the same bytes.</summary>
    public byte[] EncodePng()
    {
        var data = CreateColumns([.. _rows.Select(row => row.Data)], isSample: false);
        var samples = CreateColumns([.. _rows.SelectMany(row => row.Draws)], isSample: true);
        var labels = new RowNames(_rows.Select(row => row.Caption));
        var height = ChooseHeight([.. data, .. samples]);
        var draws = Math.Max(2, DrawsWidth / Math.Max(1, samples.Sum(one => ChooseWidth(one.Views[0], height))));
        var blocks = data.Concat(samples)
            .GroupBy(FindNeighbour)
            .OrderBy(neighbours => neighbours.Any(one => one.IsSample))
            .SelectMany(neighbours => neighbours)
            .Select(column => Arrange(column, data.Find(real => real.Name == column.Name), height, draws))
            .ToList();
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

    private Cell[] CreateCells(IEnumerable<RowTensor> tensors) =>
        [
            .. from tensor in tensors
            where tensor.Bytes.Length > 0
            let isImage = InputImages.FindFormat(tensor.Field, _config) is not null
            select new Cell(tensor.Field.Name, isImage, TensorView.Create(tensor.Field, tensor.ToFloats(), isImage)),
        ];

    private static List<Column> CreateColumns(List<Cell[]> cells, bool isSample) =>
        [
            .. cells
                .SelectMany(tensors => tensors)
                .GroupBy(cell => cell.Name)
                .Where(column => column.Count() == cells.Count)
                .Take(MostTensors)
                .Select(column => new Column(
                    column.Key,
                    isSample,
                    column.All(cell => cell.IsImage),
                    [.. column.Select(cell => cell.View)]
                )),
        ];

    /// <summary>Returns the name of the data's tensor that a column belongs to. Translations between two domains follow their input.</summary>
    private string FindNeighbour(Column column) =>
        column.IsSample && _config.Task == TaskNames.Unpaired
            ? DataRow.FindOtherDomain(column.Name) ?? column.Name
            : column.Name;

    /// <summary>Returns the height of all rows. Smaller maps are enlarged to it, so that they can be compared with the highest one.</summary>
    private static int ChooseHeight(List<Column> columns)
    {
        var highest = columns.Select(column => column.Views[0].Size.Height).DefaultIfEmpty(1).Max();
        return highest * SampleGrid.ScaleOf(new(highest, 1));
    }

    private static int ChooseWidth(TensorView view, int height) =>
        view.Kind switch
        {
            ViewKind.Number => NumberWidth,
            ViewKind.Curves => view.Size.Width,
            _ => Math.Clamp(view.Size.Width * height / view.Size.Height, LeastWidth, TensorView.MaxWidth),
        };

    private Block Arrange(Column column, Column? real, int height, int mostDraws)
    {
        // A sample gets the range of the real tensor, so both look alike if they are.
        var range = (real ?? column).FindRange();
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
                var x = left + (draw * (block.CellSize.Width + Gutter));
                var y = top + (row * (block.CellSize.Height + Gutter));
                Copy(view.Draw(block.CellSize, block.Range), block.CellSize, bitmap, x, y);
                if (view is { Kind: ViewKind.Number, Values: [var number] })
                {
                    Write(bitmap, new RowNames([Format(number)]), line: 0, x, y + (block.CellSize.Height / 2));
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

    /// <param name="Draws">The tensors of each sample.</param>
    private sealed record Row(string Caption, Cell[] Data, List<Cell[]> Draws);

    /// <param name="IsImage">True for [channels, H, W] in [-1, 1].</param>
    private sealed record Cell(string Name, bool IsImage, TensorView View);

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
    private sealed record Block(
        RowNames Heading,
        ImageSize CellSize,
        (float Low, float High) Range,
        TensorView[][] Rows
    )
    {
        public int Width => Math.Max(Heading.Width, Rows[0].Length * (CellSize.Width + Gutter));
    }
}
