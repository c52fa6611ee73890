using DivCo.Protocol;
using DivCo.Training.Settings;

namespace DivCo.Training.Data.Folders;

/// <summary>The rows of a label table, matched with the images that they name.</summary>
internal sealed class LabelTable
{
    private static readonly string[] _classHeadings = ["label", "labels", "class", "category"];

    private readonly string _name;
    private string[] _header = [];

    /// <summary>Reads the table in the data set's folder, or else the tables of this name in its subfolders, such as train and test.</summary>
    /// <param name="name">Path of the table, relative to these folders.</param>
    /// <exception cref="DatasetException">There is no such table, or it's malformed, or it doesn't say clearly which labels an image has.</exception>
    public LabelTable(FolderTree root, string name)
    {
        _name = name;
        var folders = HasTable(root) ? [root] : root.Folders.Where(HasTable).ToList();
        if (folders.Count == 0)
        {
            throw Refusal(
                $"is not in {root.Path}; give its path relative to dataset.path{NearestKey.Suggest(name, FindNames(root))}"
            );
        }

        foreach (var folder in folders)
        {
            Paths.Add(Path.GetFullPath(name, folder.Path));
            Match(TableFile.Read(Paths[^1]), folder);
        }

        bool HasTable(FolderTree folder) => File.Exists(Path.Combine(folder.Path, name));
    }

    public List<string> Paths { get; } = [];

    /// <summary>True if the table says that images have no labels.</summary>
    public bool IsEmpty => _header.Length == 0;

    /// <summary>Headings of the columns, except that of the files.</summary>
    public List<string> Columns { get; private set; } = [];

    /// <summary>The row of each image that the table names, by the image's path.</summary>
    public OrderedDictionary<string, string[]> Rows { get; } = [];

    /// <summary>The images that the table names, but that don't exist.</summary>
    public List<string> Missing { get; } = [];

    /// <summary>Lists the files that may be tables, in the data set's folder and in those of its splits.</summary>
    public static IEnumerable<string> FindNames(FolderTree root) =>
        root
            .Files.Concat(
                root.Folders.Where(folder => LayoutReader.IsSplit(folder.Name)).SelectMany(split => split.Files)
            )
            .Where(TableFile.IsTable)
            .Select(path => Path.GetFileName(path))
            .Distinct();

    /// <summary>Returns the position of a column in the rows.</summary>
    /// <exception cref="DatasetException">There is no such column.</exception>
    public int FindColumn(string heading) =>
        Columns.Contains(heading)
            ? Array.IndexOf(_header, heading)
            : throw Refusal(
                $"has no column '{heading}' with labels, only {CountText.List(Columns, most: 50)}{NearestKey.Suggest(heading, Columns)}"
            );

    /// <summary>Returns the different values of a column.</summary>
    public IEnumerable<string> ValuesOf(string heading)
    {
        var column = FindColumn(heading);
        return Rows.Values.Select(row => row[column]).Distinct();
    }

    /// <summary>Returns the settings with a class column or with attributes. Null if neither the settings nor the table say which.</summary>
    public LabelSource? ChooseColumns(LabelSource given)
    {
        if (given is not { ClassColumn: null, Attributes: null } || IsEmpty)
        {
            return given;
        }

        var named = Columns.Find(column => _classHeadings.Contains(column, StringComparer.OrdinalIgnoreCase));
        var values = (named is null ? Columns : [named]).SelectMany(ValuesOf).Select(LabelVector.ParseValue).ToList();
        var areNumbers = !values.Contains(null);
        return (named, Columns) switch
        {
            (not null, _) => given with { ClassColumn = named },
            (_, [var only]) when !areNumbers || values.TrueForAll(value => value % 1 == 0) => given with
            {
                ClassColumn = only,
            },
            _ when areNumbers && !Columns.Exists(column => column.Contains(',')) => given with
            {
                Attributes = string.Join(',', Columns),
            },
            _ => null,
        };
    }

    public DatasetException Refusal(string fault) => new($"dataset.labels: {_name} {fault}");

    private static bool EndsWith(string path, string end) => $"/{path}".EndsWith($"/{end}", StringComparison.Ordinal);

    private void Match(List<string[]> rows, FolderTree folder)
    {
        if (rows is not [var first, ..])
        {
            return;
        }

        if (rows.Find(row => row.Length != first.Length) is { } uneven)
        {
            throw Refusal(
                $"has {first.Length} columns, but {uneven.Length} in the row '{Violation.Shorten(string.Join(' ', uneven))}'; put quotes around text with separators"
            );
        }

        // Tables name an image by its path, by its name alone, or by a longer path on another machine; with or without its extension.
        var images = folder
            .WithSubfolders()
            .SelectMany(one => one.Images)
            .Select(path => Path.GetRelativePath(folder.Path, path))
            .ToHashSet();
        var byName = (
            from image in images
            from spelling in (string[])[image, Path.ChangeExtension(image, null)]
            select (Image: image, Spelling: spelling)
        ).ToLookup(one => Path.GetFileName(one.Spelling));
        var files = Enumerable
            .Range(0, first.Length)
            .MaxBy(column => rows.Select(row => row[column]).Distinct().Count(IsKnown));

        var hasHeader = !FileKinds.IsImage(first[files]) && !IsKnown(first[files]);
        var unnamed = TableFile.NameColumns(first.Length - 1).ToList();
        string[] header = hasHeader ? first : [.. unnamed[..files], "", .. unnamed[files..]];
        if (_header.Length > 0 && !_header.SequenceEqual(header))
        {
            throw Refusal($"has other columns in {folder.Path} than in {Paths[0]}; give all the same ones");
        }

        // pandas writes its index as a column without a heading.
        _header = header;
        Columns = [.. header.Where((heading, column) => column != files && heading.Length > 0)];
        foreach (var row in rows.Skip(hasHeader ? 1 : 0))
        {
            var path = Find(row[files].Replace('\\', '/')) is { } image ? Path.Combine(folder.Path, image) : null;
            if (path is null)
            {
                Missing.Add(Violation.Shorten(row[files]));
            }
            else if (!Rows.TryAdd(path, row) && !Rows[path].SequenceEqual(row))
            {
                throw Refusal(
                    $"has different rows for {path}; keep one. For several labels, use a column of 0 and 1 for each"
                );
            }
        }

        bool IsKnown(string cell) => byName.Contains(Path.GetFileName(cell.Replace('\\', '/')));

        string? Find(string cell) =>
            images.Contains(cell)
                ? cell
                : byName[Path.GetFileName(cell)]
                    .Where(one => EndsWith(one.Spelling, cell) || EndsWith(cell, one.Spelling))
                    .Take(2)
                    .ToList() switch
                {
                    [var one, var other] => throw Refusal(
                        $"names '{cell}', which could be {one.Image} or {other.Image}; write the images' paths, or move the table into their folder"
                    ),
                    var found => found.FirstOrDefault().Image,
                };
    }
}
