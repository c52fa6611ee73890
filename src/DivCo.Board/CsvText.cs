using System.Globalization;
using System.Text.RegularExpressions;
using nietras.SeparatedValues;

namespace DivCo.Board;

/// <summary>The writer of all CSV. A spreadsheet computes none of its cells, and pandas reads its numbers as numbers.</summary>
public static partial class CsvText
{
    /// <summary>The first character of a file. Without it, Excel doesn't read UTF-8.</summary>
    public const string ByteOrderMark = "\uFEFF";

    private static readonly SepWriterOptions _options = new(new Sep(',')) { WriteHeader = false, Escape = true };

    /// <summary>Returns the lines of a file, each with its end.</summary>
    /// <param name="rows">Their cells are strings, numbers or null.</param>
    public static IEnumerable<string> WriteLines(IEnumerable<string> header, IEnumerable<IEnumerable<object?>> rows) =>
        rows.Select(row => $"{FormatLine(row)}\n").Prepend($"{ByteOrderMark}{FormatLine(header)}\n");

    /// <summary>Returns one line without its end.</summary>
    public static string FormatLine(IEnumerable<object?> cells)
    {
        using var writer = _options.ToText();
        using (var row = writer.NewRow())
        {
            foreach (var (index, cell) in cells.Index())
            {
                row[index].Set(Format(cell));
            }
        }

        return writer.ToString()[..^Environment.NewLine.Length];
    }

    private static string Format(object? cell) =>
        cell switch
        {
            string text when Formula().IsMatch(text) && !IsNumber(text) => $"'{text}",
            _ => Convert.ToString(cell, CultureInfo.InvariantCulture) ?? "",
        };

    private static bool IsNumber(string text) =>
        double.TryParse(text, NumberStyles.Float, CultureInfo.InvariantCulture, out var number)
        && double.IsFinite(number);

    // Apostrophes in front count too, so that a reader can always remove the added one.
    [GeneratedRegex(@"\A['\s]*[-=+@]")]
    private static partial Regex Formula();
}
