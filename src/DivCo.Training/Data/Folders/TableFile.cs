using System.Text.Json;
using System.Text.RegularExpressions;
using DivCo.Protocol;
using DivCo.Training.Settings;
using Sylvan.Data.Csv;

namespace DivCo.Training.Data.Folders;

/// <summary>Reader for the formats of label tables: CSV, StyleGAN's dataset.json and CelebA's list_attr_celeba.txt.</summary>
internal static partial class TableFile
{
    private const int MaxBytes = 256 << 20;

    /// <summary>Returns true if a file is named like a table.</summary>
    public static bool IsTable(string path) =>
        !FileKinds.IsSystemFile(path)
        && (
            FileKinds.EndingOf(path) is ".csv" or ".tsv"
            || Path.GetFileName(path) is "dataset.json" or "list_attr_celeba.txt"
        );

    /// <summary>Returns the cells of all rows that aren't blank, with the header if there is one. Empty if the file says that images have no labels.</summary>
    /// <exception cref="DatasetException">The file can't be read, or is malformed.</exception>
    public static List<string[]> Read(string path)
    {
        try
        {
            var text = FileVersion.Of(path) is { IsFile: true, Length: > 0 and <= MaxBytes }
                ? File.ReadAllText(path)
                : throw new IOException($"Expected a file of 1 to {MaxBytes} bytes.");
            return FileKinds.EndingOf(path) == ".json" ? UntrustedJson.Parse(() => ReadJson(text)) : ReadCsv(text);
        }
        catch (Exception e)
            when (e is IOException or UnauthorizedAccessException or FormatException or InvalidDataException)
        {
            var row = e is CsvFormatException csv ? $" in row {csv.RowNumber}" : "";
            throw new DatasetException($"dataset.labels: {path} can't be read{row}: {e.Message}", e);
        }
    }

    /// <summary>Returns names for columns that have none.</summary>
    public static IEnumerable<string> NameColumns(int count) =>
        Enumerable.Range(0, count).Select(column => $"a{column}");

    private static List<string[]> ReadJson(string text)
    {
        const string Expected =
            """expected {"labels": [["a.png", 3], ...]}, with a class or a list of numbers for each image""";
        using var json = JsonDocument.Parse(text);
        var root = json.RootElement;
        if (root.ValueKind != JsonValueKind.Object || !root.TryGetProperty("labels", out var labels))
        {
            throw new FormatException($"it has no labels; {Expected}");
        }

        return labels.ValueKind switch
        {
            JsonValueKind.Null => [],
            JsonValueKind.Array when labels.GetArrayLength() > 0 => [.. labels.EnumerateArray().Select(ReadRow)],
            _ => throw new FormatException($"its labels are '{Show(labels)}'; {Expected}, or null for no labels"),
        };

        static string[] ReadRow(JsonElement row, int index)
        {
            var cells = Items(row).SelectMany(Items).ToList();
            var isValid = cells.Count >= 2 && !cells.Exists(IsNested);
            return isValid
                ? [.. cells.Select(cell => $"{cell}")]
                : throw new FormatException($"label {index + 1} is '{Show(row)}'; {Expected}");
        }

        static bool IsNested(JsonElement one) => one.ValueKind is JsonValueKind.Array or JsonValueKind.Object;

        static string Show(JsonElement one) => Violation.Shorten(one.GetRawText());

        static IEnumerable<JsonElement> Items(JsonElement one) =>
            one.ValueKind == JsonValueKind.Array ? one.EnumerateArray() : (JsonElement[])[one];
    }

    private static List<string[]> ReadCsv(string text)
    {
        // CelebA's list starts with its length, has no heading for the files, and aligns its columns with spaces.
        if (CelebAStart().Match(text) is { Success: true } start)
        {
            text = Spaces().Replace($"file {text[start.Length..]}", "\t");
        }

        text = text.TrimStart('\r', '\n');
        var header = Quoted().Replace(new StringReader(text).ReadLine() ?? "", "");
        var options = new CsvDataReaderOptions
        {
            HasHeaders = false,
            Delimiter = ",;\t".MaxBy(delimiter => header.AsSpan().Count(delimiter)),
            Comment = '\0', // a row may start with #
            MaxBufferSize = 1 << 20,
        };
        using var reader = CsvDataReader.Create(new StringReader(text), options);

        // Most cells are equal to earlier ones. Sharing their strings saves 200 MB for CelebA.
        var known = new HashSet<string>().GetAlternateLookup<ReadOnlySpan<char>>();
        List<string[]> rows = [];
        while (reader.Read())
        {
            rows.Add([.. Enumerable.Range(0, reader.RowFieldCount).Select(ReadCell)]);
        }

        rows.RemoveAll(row => Array.TrueForAll(row, cell => cell.Length == 0));
        return rows.Count > 0
            ? rows
            : throw new FormatException(
                $"it's blank; write a row for each image, or set dataset.labels: {LabelSource.None} to make all images one class"
            );

        string ReadCell(int column)
        {
            var cell = reader.GetFieldSpan(column).Trim();
            known.Add(cell);
            return known.TryGetValue(cell, out var shared) ? shared : "";
        }
    }

    [GeneratedRegex(@"\A[0-9]+\s*\n")]
    private static partial Regex CelebAStart();

    [GeneratedRegex(@" +(?=\S)")]
    private static partial Regex Spaces();

    [GeneratedRegex("\"[^\"]*\"")]
    private static partial Regex Quoted();
}
