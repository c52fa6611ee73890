using SkiaSharp;

namespace DivCo.Tasks.Pictures;

/// <summary>The picture on a trial's card: a few of its samples side by side. Headings and data are left out, because all trials have the same.</summary>
public static class Thumbnail
{
    private const int Width = 480;
    private const int Height = 300;
    private const int Quality = 85;

    /// <summary>A small file may claim a huge picture.</summary>
    private const long MaxPixels = 1 << 27;

    /// <summary>Returns the thumbnail as WebP. A picture without a layout is shown whole.</summary>
    /// <exception cref="InvalidDataException">The file isn't an image.</exception>
    public static byte[] Create(PictureFile picture)
    {
        using var full = Decode(picture.Png.Span);
        var rows = ChooseCells(picture.Rows);
        var isWhole = rows.Count == 0;
        if (isWhole)
        {
            rows.Add([SKRect.Create(full.Width, full.Height)]);
        }

        var (lines, columns) = ChooseGrid(rows[0][0].Size, rows.Sum(row => row.Count));

        // A line shows the draws of one row if it has enough, so that a collapse is plain to see.
        var tiles =
            rows[0].Count >= columns && rows.Count >= lines
                ? rows.SelectMany(row => row.Take(columns))
                : rows.SelectMany(row => row);
        using var card = new SKBitmap(Width, Height, SKColorType.Rgba8888, SKAlphaType.Opaque);
        using var canvas = new SKCanvas(card);
        canvas.Clear(new(SampleGrid.GutterLevel, SampleGrid.GutterLevel, SampleGrid.GutterLevel));
        var tile = new SKSize((float)Width / columns, (float)Height / lines);
        foreach (var (position, cell) in tiles.Take(lines * columns).Index())
        {
            var (line, column) = Math.DivRem(position, columns);
            var place = SKRect.Create(new SKPoint(column * tile.Width, line * tile.Height), tile);
            place.Inflate(-1, -1);
            place = isWhole ? place.AspectFit(cell.Size) : place; // other cells are cropped to fill their tiles
            var sampling = new SKSamplingOptions(SKFilterMode.Linear, SKMipmapMode.Linear);
            canvas.DrawImage(full, cell.AspectFit(place.Size), place, sampling);
        }

        using var webp = card.Encode(SKEncodedImageFormat.Webp, Quality);
        return webp.ToArray();
    }

    private static SKImage Decode(ReadOnlySpan<byte> png)
    {
        var size = png.IsEmpty ? default : SKBitmap.DecodeBounds(png);
        using var bitmap = (long)size.Width * size.Height is > 0 and <= MaxPixels ? SKBitmap.Decode(png) : null;
        bitmap?.SetImmutable();
        return bitmap is null
            ? throw new InvalidDataException("the picture of samples is damaged")
            : SKImage.FromBitmap(bitmap);
    }

    /// <summary>Returns the samples of each row. Between two domains, they are those of one direction.</summary>
    private static List<List<SKRect>> ChooseCells(IReadOnlyList<PictureRow> rows)
    {
        var name = rows.SelectMany(row => row.Cells).FirstOrDefault(cell => cell.Draw is not null)?.Name;
        return
        [
            .. from row in rows
            let cells = row.Cells.Where(cell => cell.Draw is not null && cell.Name == name)
            where cells.Any()
            select cells.Select(cell => SKRect.Create(cell.X, cell.Y, cell.Width, cell.Height)).ToList(),
        ];
    }

    /// <summary>Returns the finest grid that the cells fill. Large cells get fewer lines.</summary>
    private static (int Lines, int Columns) ChooseGrid(SKSize cell, int count)
    {
        for (var lines = cell.Height < 150 ? 3 : 2; lines > 1; lines--)
        {
            if (lines * CountColumns(lines) <= count)
            {
                return (lines, CountColumns(lines));
            }
        }

        return (1, Math.Min(count, CountColumns(lines: 1)));

        int CountColumns(int lines) =>
            Math.Max(1, (int)Math.Round(Width * lines * cell.Height / (Height * cell.Width)));
    }
}
