using DivCo.Engine.Pictures;
using DivCo.Formats;
using DivCo.Tasks.Sampling;
using SkiaSharp;

namespace DivCo.Tasks.Pictures;

/// <summary>The picture of a built-in task's samples. Each of its rows shows the images of a row of the data, and the samples for that row.</summary>
internal sealed class SamplePicture
{
    public const int MostDraws = 8;

    private const int LineHeight = RowNames.LineHeight;
    private const int LeastDraws = 2;
    private const int Gutter = SampleGrid.Gutter;
    private const int Gap = 12; // between two columns
    private const int MostHeight = 256;
    private const int LeastWidth = 32;
    private const int MostWidth = 512;
    private const int DrawsWidth = 1536; // Further draws must fit into this many pixels.
    private const int FileLines = 3;
    private const int Top = Gutter + (2 * LineHeight); // below the headings

    private readonly List<Row> _rows;

    /// <summary>Reads the rows, and keeps only what the picture shows of them.</summary>
    /// <param name="rows">At least one row.</param>
    /// <param name="images">Names of the images to show. All have the same size.</param>
    public SamplePicture(IEnumerable<DataRow> rows, IReadOnlyList<string> images) =>
        _rows = [
            .. from row in rows
            let caption = row.Class is { } number ? RowNames.Label(row.Caption, number) : row.Caption
            select new Row(caption, row.File, [.. images.Select(row.Read).Select(CreateCell)], Draws: []),
        ];

    /// <summary>Adds a sample, if the picture has room for it. In the end, all rows must have equally many, and at least one.</summary>
    public void AddDraw(int row, IReadOnlyList<RowTensor> images)
    {
        if (_rows[row].Draws.Count < MostDraws)
        {
            _rows[row].Draws.Add([.. images.Select(CreateCell)]);
        }
    }

    /// <summary>Returns the picture as a <see cref="PictureFile"/>. The same images give the same bytes.</summary>
    public byte[] EncodePng()
    {
        var first = _rows[0].Draws[0];
        var size = Enlarge(first[0].Size);
        var columns = ListColumns(draws: Math.Max(LeastDraws, DrawsWidth / (first.Count * size.Width)));
        var labels = _rows.ConvertAll(row => new RowNames([row.Caption, .. RowNames.Wrap(row.File ?? "", FileLines)]));
        var pitches = labels.ConvertAll(label => Math.Max(size.Height, label.Count * LineHeight) + Gutter);
        var tops = pitches.Select((_, row) => Top + pitches.Take(row).Sum()).ToArray();
        var left = labels.Max(label => label.Width);
        using var bitmap = new SKBitmap(
            left + columns.Sum(column => Gap + MeasureWidth(column)),
            Top + pitches.Sum(),
            SKColorType.Rgb888x,
            SKAlphaType.Opaque
        );
        bitmap.GetPixelSpan().Fill(SampleGrid.GutterLevel);
        foreach (var (row, label) in labels.Index())
        {
            label.Write(bitmap, left: 0, tops[row] + ((pitches[row] - (label.Count * LineHeight)) / 2));
        }

        var layout = _rows.ConvertAll(_ => new List<PictureCell>());
        foreach (var column in columns)
        {
            left += Gap;
            column.Heading.Write(bitmap, left, Gutter);
            foreach (var (row, cells) in column.Rows.Index())
            {
                foreach (var (draw, cell) in cells.Index())
                {
                    var x = left + (draw * (size.Width + Gutter));
                    var place = new PictureCell(
                        cell.Name,
                        column.IsSample ? draw : null,
                        x,
                        tops[row],
                        size.Width,
                        size.Height
                    );
                    Paint(cell, bitmap, place);
                    layout[row].Add(place);
                }
            }

            left += MeasureWidth(column);
        }

        var rows = _rows.Zip(layout, (row, cells) => new PictureRow($"{row.Caption} {row.File}".Trim(), cells));
        return PictureFile.Encode(Png.Encode(bitmap), [.. rows]);

        int MeasureWidth(Column column) => Math.Max(column.Heading.Width, column.Rows[0].Count * (size.Width + Gutter));
    }

    /// <summary>Reduces a large image, in its proportions.</summary>
    private static Cell CreateCell(RowTensor image)
    {
        var channels = (int)image.Shape[0];
        var whole = new ImageSize((int)image.Shape[1], (int)image.Shape[2]);
        var height = Math.Clamp(MostWidth * whole.Height / whole.Width, 1, Math.Min(whole.Height, MostHeight));
        var size = new ImageSize(height, Math.Clamp(whole.Width * height / whole.Height, 1, MostWidth));
        return new(
            image.Name,
            size,
            SampleGrid.ToVisible(AreaResize.Apply(image.Values, whole, size), channels, colours: 3)
        );
    }

    /// <summary>Returns the size at which an image is drawn.</summary>
    private static ImageSize Enlarge(ImageSize size)
    {
        var scale = Math.Min(SampleGrid.ScaleOf(new(size.Height, 1)), MostWidth / size.Width);
        return new(size.Height * scale, Math.Max(LeastWidth, size.Width * scale));
    }

    /// <summary>Draws an image by repeating its pixels.</summary>
    private static void Paint(Cell cell, SKBitmap bitmap, PictureCell place)
    {
        var stride = bitmap.RowBytes;
        var bytes = bitmap.BytesPerPixel;
        var corner = bitmap.GetPixelSpan()[((place.Y * stride) + (place.X * bytes))..];
        var (height, width) = (cell.Size.Height, cell.Size.Width);
        for (var line = 0; line < 3 * place.Height; line++)
        {
            var (colour, y) = Math.DivRem(line, place.Height);
            var values = cell.Values.AsSpan(((colour * height) + (y * height / place.Height)) * width, width);
            for (var x = 0; x < place.Width; x++)
            {
                corner[(y * stride) + (x * bytes) + colour] = SampleGrid.Level(values[x * width / place.Width]);
            }
        }
    }

    /// <summary>Returns the columns from left to right. Samples follow their real image, but translations between two domains their input.</summary>
    private List<Column> ListColumns(int draws)
    {
        List<Column> columns = [];
        foreach (var (position, real) in _rows[0].Data.Index())
        {
            columns.Add(new(real.Name, IsSample: false, _rows.ConvertAll(row => row.Data.GetRange(position, 1))));
            var name = real.Name is DataRow.DomainA or DataRow.DomainB ? DataRow.FindCondition(real.Name) : real.Name;
            var samples = _rows.ConvertAll(row =>
                row.Draws.Take(draws).SelectMany(cells => cells).Where(cell => cell.Name == name).ToList()
            );
            if (samples[0].Count > 0)
            {
                columns.Add(new(name, IsSample: true, samples));
            }
        }

        return columns;
    }

    /// <param name="Draws">The images of each sample.</param>
    private sealed record Row(string Caption, string? File, List<Cell> Data, List<List<Cell>> Draws);

    /// <param name="Values">[3, H, W] in [-1, 1].</param>
    private sealed record Cell(string Name, ImageSize Size, float[] Values);

    /// <param name="Rows">The draws of each row, or its one image of the data.</param>
    private sealed record Column(string Name, bool IsSample, List<List<Cell>> Rows)
    {
        public RowNames Heading { get; } = new([Name, IsSample ? "sample" : "data"]);
    }
}
