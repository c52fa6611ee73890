using System.Runtime.InteropServices;
using System.Text.RegularExpressions;
using DivCo.Protocol;
using DivCo.Training.Data.Packs;
using DivCo.Training.Settings;

namespace DivCo.Training.Data.Folders;

/// <summary>The labels that a table gives to the images of a split, apart from their classes, which are the layout's parts.</summary>
/// <param name="Origin">The table and the columns that were used, for users.</param>
/// <param name="Sha256">Identifies the labels of the layout's files.</param>
internal sealed record TableLabels(string Origin, Digest Sha256)
{
    /// <inheritdoc cref="PackDescription.Attributes"/>
    public IReadOnlyList<string>? Attributes { get; init; }

    /// <inheritdoc cref="PackDescription.Vectors"/>
    public IReadOnlyList<float[]>? Vectors { get; init; }

    /// <summary>For each of the layout's files, its position in <see cref="Vectors"/>. Null for classes.</summary>
    public int[]? OfFiles { get; init; }

    /// <summary>Paths of the tables, and of the images that they don't label.</summary>
    public IReadOnlyList<string> Seen { get; init; } = [];

    /// <summary>Images without a row, and rows without an image.</summary>
    public IReadOnlyList<IgnoredFiles> LeftOut { get; init; } = [];
}

/// <summary>The rules that label a folder's images by a table. Subfolders then only store images, and their names mean nothing.</summary>
internal static partial class TableLayout
{
    /// <summary>The most numbers in the different vectors of a split. They must fit into a pack's description.</summary>
    private const int MaxValues = 16_000_000;

    /// <param name="images">The images of the split, in order.</param>
    /// <param name="place">Path of the split's folder, for messages.</param>
    /// <returns>A layout without parts if none of the images has a label.</returns>
    /// <exception cref="DatasetException">The table can't be used. The message says why and what to do.</exception>
    public static FolderLayout Read(FolderTree root, LabelSource source, List<string> images, string place)
    {
        var table = source.Table == LabelSource.None ? null : new LabelTable(root, source.Table);
        if (table is null || (table.IsEmpty && source is { ClassColumn: null, Attributes: null }))
        {
            return new(images.Count > 0 ? [CreatePart(root.Name, place, images)] : [])
            {
                Labels = new("no labels: all images are one class", Digest.Of(LabelSource.None))
                {
                    Seen = table?.Paths ?? [],
                },
            };
        }

        if (table.Rows.Count == 0 || table.Columns.Count == 0)
        {
            throw table.Refusal($"needs a column that names images in {root.Path}, and another one with their labels");
        }

        source = table.ChooseColumns(source)
            ?? throw table.Refusal(
                $"has the columns {CountText.List(table.Columns, most: 50)}; choose one with dataset.class_column, or some with numbers with dataset.attributes"
            );
        int? classes = source.ClassColumn is { } heading ? table.FindColumn(heading) : null;
        var byLabel = images.ToLookup(image =>
            table.Rows.TryGetValue(image, out var row) && (classes is null || row[classes.Value].Length > 0)
        );
        var layout = classes is null
            ? ReadVectors(table, source, CreatePart(root.Name, place, byLabel[true]))
            : ReadClasses(table, source, byLabel[true].GroupBy(image => table.Rows[image][classes.Value]));
        IgnoredFiles[] leftOut =
        [
            IgnoredFiles.Create(
                "image",
                $"without a label in {source.Table}",
                [.. byLabel[false].Select(path => Path.GetRelativePath(root.Path, path))]
            ),
            IgnoredFiles.Create("row", $"of {source.Table} without an image", table.Missing),
        ];
        return new([.. layout.Parts.Where(part => part.Files.Count > 0)])
        {
            Labels = layout.Labels! with
            {
                Seen = [.. table.Paths, .. byLabel[false]],
                LeftOut = Array.FindAll(leftOut, one => one.Count > 0),
            },
        };
    }

    /// <summary>
    /// Returns settings for the folder's table. Of several, takes the one with the most columns. If its columns need a choice, takes the one with the
    /// fewest classes. Null if no table names the images.
    /// </summary>
    public static LabelSource? Guess(FolderTree root)
    {
        // A few cells may be equal to the names of images by chance.
        var least = root.WithSubfolders().Sum(folder => folder.Images.Count) / 10;
        var (name, table) = FindTables(root)
            .Where(one => one.Table?.Rows.Count >= least || one.Table?.IsEmpty == true)
            .OrderByDescending(one => one.Table!.Columns.Count)
            .FirstOrDefault();
        if (table is null)
        {
            return null;
        }

        var source = new LabelSource(name);
        return table.ChooseColumns(source) is not null
            ? source
            : source with
            {
                ClassColumn = table.Columns.MinBy(column =>
                    table.ValuesOf(column).Count() is > 1 and var count ? count : int.MaxValue
                ),
            };
    }

    /// <summary>Returns a warning if the folders that became classes may only store images. Null if nothing suggests that.</summary>
    public static string? DoubtFolders(FolderTree root, FolderLayout layout)
    {
        var names = layout.Parts.Select(part => part.Name).ToList();
        var reason = FindTables(root).FirstOrDefault().Name switch
        {
            { } table => $"{table} isn't used; to take the labels from it, set dataset.labels: {table}",
            _ when names.Count > 1 && names.TrueForAll(StorageName().IsMatch) =>
                $"they are named like storage folders; to make all images one class, set dataset.labels: {LabelSource.None}",
            _ => null,
        };
        return reason is null
            ? null
            : $"the classes are the folders {CountText.List(names, most: 3)}, but {reason}. To keep the folders, set dataset.labels: {LabelSource.Folders}";
    }

    /// <summary>Lists the tables that are about the folder's images. Those that can't be read have only their names.</summary>
    private static IEnumerable<(string Name, LabelTable? Table)> FindTables(FolderTree root)
    {
        return LabelTable
            .FindNames(root)
            .Select(name => (Name: name, Table: TryRead(name)))
            .Where(one => one.Table is null or { Rows.Count: > 0, Columns.Count: > 0 } or { IsEmpty: true });

        LabelTable? TryRead(string name)
        {
            try
            {
                return new LabelTable(root, name);
            }
            catch (DatasetException)
            {
                return null;
            }
        }
    }

    private static FolderLayout ReadClasses(
        LabelTable table,
        LabelSource source,
        IEnumerable<IGrouping<string, string>> classes
    )
    {
        var parts = classes
            .OrderBy(one => one.Key, ClassName.Order)
            .Select(one => CreatePart(one.Key, $"class {one.Key}", one))
            .ToList();
        CheckNames(table, [.. parts.Select(part => part.Name)], areAttributes: false);
        var column =
            table.Columns.Count > 1
                ? $", column {source.ClassColumn} (dataset.class_column chooses among {CountText.List(table.Columns)})"
                : "";
        var sha256 = Digest.Of(string.Join('\n', parts.Select(part => $"{part.Files.Count} {part.Name}")));
        return new(parts) { Labels = new($"classes from {source.Table}{column}", sha256) };
    }

    private static FolderLayout ReadVectors(LabelTable table, LabelSource source, FolderPart part)
    {
        var names = source.Attributes!.Split(',', StringSplitOptions.TrimEntries);
        var columns = Array.ConvertAll(names, table.FindColumn);
        CheckNames(table, names, areAttributes: true);

        // Judge by the whole table, so that training and test images get the same values.
        var numbers = names.SelectMany(table.ValuesOf).Distinct().ToDictionary(cell => cell, LabelVector.ParseValue);
        var isSigned = numbers.ContainsValue(-1) && numbers.Values.All(value => value is -1 or 1);
        var all = part.Files.Select(file => Array.ConvertAll(columns, column => ReadValue(file.Path, column))).ToList();
        var keys = all.ConvertAll(vector => Digest.Of(MemoryMarshal.AsBytes(vector.AsSpan())));
        var groups = Enumerable
            .Range(0, all.Count)
            .GroupBy(file => keys[file])
            .OrderByDescending(files => files.Count())
            .ToList();
        if ((long)groups.Count * names.Length > MaxValues)
        {
            throw table.Refusal(
                $"has {groups.Count} different vectors of {names.Length} numbers, but at most {MaxValues} numbers are allowed; choose fewer with dataset.attributes"
            );
        }

        var positions = groups.Index().ToDictionary(group => group.Item.Key, group => group.Index);
        var sha256 = Digest.Of(
            $"{string.Join(',', names)} {Digest.Of(MemoryMarshal.AsBytes(CollectionsMarshal.AsSpan(keys)))}"
        );
        return new([part])
        {
            Labels = new($"attributes from {source.Table}{(isSigned ? "; -1 becomes 0" : "")}", sha256)
            {
                Attributes = names,
                Vectors = groups.ConvertAll(files => all[files.First()]),
                OfFiles = [.. keys.Select(key => positions[key])],
            },
        };

        float ReadValue(string image, int column) =>
            numbers[table.Rows[image][column]] switch
            {
                -1 when isSigned => 0,
                { } value => value,
                null => throw table.Refusal(
                    $"has '{Violation.Shorten(table.Rows[image][column])}' as {names[Array.IndexOf(columns, column)]} of {image}; attributes must be numbers, true or false"
                ),
            };
    }

    private static void CheckNames(LabelTable table, string[] names, bool areAttributes)
    {
        if (ClassName.FindFault(names, areAttributes) is { } fault)
        {
            throw table.Refusal(fault);
        }
    }

    private static FolderPart CreatePart(string name, string place, IEnumerable<string> images) =>
        new(name, place, [.. images.Select(path => new ImageFile(path))]);

    [GeneratedRegex(@"\A[0-9]{5,}\z|(part|batch|shard|chunk|images)[-_ ]?[0-9]+\z", RegexOptions.IgnoreCase)]
    private static partial Regex StorageName();
}
