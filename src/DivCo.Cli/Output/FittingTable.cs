using DivCo.Formats;
using Spectre.Console;

namespace DivCo.Cli.Output;

/// <summary>A table column. In a narrow terminal, the column's text may be cut, or the whole column hidden.</summary>
/// <param name="Rank">Columns with a lower rank get their space first. Columns of equal rank get it from left to right.</param>
/// <param name="Read">Returns the column's cell for a row.</param>
/// <param name="IsText">True if the column has text, which may be cut. Numbers are never cut.</param>
internal sealed record Column<T>(string Heading, int Rank, Func<T, Cell> Read, bool IsText = false)
{
    public string Heading { get; } = HiddenCharacters.EscapeInLine(Heading);
}

internal readonly record struct Cell(string Text, Color? Colour = null)
{
    public string Text { get; } = HiddenCharacters.EscapeInLine(Text);

    public static implicit operator Cell(string text) => new(text);
}

/// <summary>A table that never wraps a row. Columns that don't fit are cut or hidden.</summary>
internal static class FittingTable
{
    /// <summary>Width that the border adds to each column.</summary>
    public const int Around = 3;

    private const int LeastText = 12;

    public static Table Create<T>(IReadOnlyList<Column<T>> columns, IReadOnlyList<T> rows, int width)
    {
        var widths = ComputeWidths(columns, rows, width);
        var table = new Table { Border = TableBorder.Simple };
        var shown = Enumerable.Range(0, columns.Count).Where(i => widths[i] > 0).ToList();
        foreach (var i in shown)
        {
            table.AddColumn(new TableColumn(Render(columns[i].Heading, widths[i])) { NoWrap = true });
        }

        foreach (var row in rows)
        {
            table.AddRow(shown.Select(i => Render(columns[i].Read(row), widths[i])));
        }

        return table;
    }

    /// <summary>Returns the width of each column without its border. 0 means that the column is hidden.</summary>
    private static int[] ComputeWidths<T>(IReadOnlyList<Column<T>> columns, IReadOnlyList<T> rows, int width)
    {
        var widths = new int[columns.Count];
        var left = width - 1;
        foreach (var i in Enumerable.Range(0, columns.Count).OrderBy(i => columns[i].Rank))
        {
            // Hide columns whose cells are all empty.
            var longest = rows.Select(row => columns[i].Read(row).Text.Length).DefaultIfEmpty().Max();
            var wanted = rows.Count == 0 || longest > 0 ? Math.Max(columns[i].Heading.Length, longest) : 0;
            var room = left - Around;
            var isShown = wanted <= room || (columns[i].IsText && room >= LeastText);
            var taken = isShown ? Math.Min(wanted, room) : 0;
            widths[i] = taken;
            left -= taken > 0 ? taken + Around : 0;
        }

        return widths;
    }

    private static Text Render(Cell cell, int width) =>
        new(cell.Text.Length <= width ? cell.Text : cell.Text[..(width - 1)] + "…", new Style(cell.Colour));
}
