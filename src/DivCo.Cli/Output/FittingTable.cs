using Spectre.Console;

namespace DivCo.Cli.Output;

/// <summary>A table column. In a narrow terminal, the column's text may be cut, or the whole column hidden.</summary>
/// <param name="Rank">Columns with a lower rank get their space first. Columns of equal rank get it from left to right.</param>
/// <param name="IsText">True if the column has text, which may be cut. Numbers are never cut.</param>
internal sealed record Column(string Heading, int Rank, bool IsText = false);

internal readonly record struct Cell(string Text, Color? Colour = null)
{
    public static implicit operator Cell(string text) => new(text);
}

/// <summary>A table that never wraps a row. Columns that don't fit are cut or hidden.</summary>
internal static class FittingTable
{
    /// <summary>Width that the border adds to each column.</summary>
    private const int Around = 3;

    private const int LeastText = 12;

    /// <param name="rows">Rows with one cell for each column.</param>
    public static Table Create(IReadOnlyList<Column> columns, IReadOnlyList<IReadOnlyList<Cell>> rows, int width)
    {
        var widths = ComputeWidths(columns, rows, width);
        var table = new Table { Border = TableBorder.Simple };
        var shown = Enumerable.Range(0, columns.Count).Where(i => widths[i] > 0).ToList();
        foreach (var i in shown)
        {
            table.AddColumn(new TableColumn(new Text(Truncate(columns[i].Heading, widths[i]))) { NoWrap = true });
        }

        foreach (var row in rows)
        {
            table.AddRow(shown.Select(i => new Text(Truncate(row[i].Text, widths[i]), new Style(row[i].Colour))));
        }

        return table;
    }

    /// <summary>Returns the width of each column without its border. 0 means that the column is hidden.</summary>
    internal static int[] ComputeWidths(
        IReadOnlyList<Column> columns,
        IReadOnlyList<IReadOnlyList<Cell>> rows,
        int width
    )
    {
        var widths = new int[columns.Count];
        var left = width - 1;
        foreach (var i in Enumerable.Range(0, columns.Count).OrderBy(i => columns[i].Rank))
        {
            // Hide columns whose cells are all empty.
            var wanted =
                rows.Count == 0 || rows.Any(row => row[i].Text.Length > 0)
                    ? Math.Max(columns[i].Heading.Length, rows.Select(row => row[i].Text.Length).DefaultIfEmpty().Max())
                    : 0;
            var taken =
                wanted + Around <= left ? wanted
                : columns[i].IsText && left - Around >= LeastText ? left - Around
                : 0;
            widths[i] = taken;
            left -= taken > 0 ? taken + Around : 0;
        }

        return widths;
    }

    private static string Truncate(string text, int width) => text.Length <= width ? text : text[..(width - 1)] + "…";
}
