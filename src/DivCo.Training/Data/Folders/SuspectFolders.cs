using System.Numerics.Tensors;
using System.Text.RegularExpressions;
using DivCo.Protocol;
using DivCo.Training.Settings;

namespace DivCo.Training.Data.Folders;

/// <summary>Signs that folders aren't the classes or the domains that they seem to be. They only lead to a question, never to another guess.</summary>
internal static partial class SuspectFolders
{
    /// <summary>Fewer files can match by chance.</summary>
    private const int FewestCompared = 8;

    private const int MostCompared = 32;
    private const int Side = 32;

    private static readonly PixelFormat _grey = new(Channels: 1);
    private static readonly ImageForm _thumbnail = new([_grey], new ImageSize(Side, Side), Crop: false);

    /// <summary>What the names of two partners may share: everything, their numbers, or the first of these.</summary>
    private static readonly Func<string, string>[] _keys =
    [
        name => name,
        name => string.Join(' ', Number().Matches(name)),
        name => Number().Match(name).Value,
    ];

    /// <exception cref="DatasetException">The folders look like splits, or like the sides of pairs. The message says how to arrange them.</exception>
    public static void CheckClasses(FolderTree root, IReadOnlyList<FolderPart> classes)
    {
        if ((DescribeSplits(classes) ?? DescribeSides(classes)) is { } finding)
        {
            throw new DatasetException(
                $"dataset.path: in {root.Path}, {finding}, so they may not be classes. {AdviseNames(root)} "
                    + "If they are classes, set task: class_conditional (divco init --task class_conditional)."
            );
        }
    }

    /// <exception cref="DatasetException">The domains look like the sides of pairs whose files have other names.</exception>
    public static void CheckDomains(FolderTree root, IReadOnlyList<FolderPart> domains)
    {
        if (DescribeSides(domains) is { } finding)
        {
            throw new DatasetException(
                $"dataset.path: in {root.Path}, {finding}, so they may be pairs. To train on pairs, give both files of each the same name. "
                    + "To train without pairs, set task: unpaired (divco init --task unpaired)."
            );
        }
    }

    /// <param name="a">The folder with the images A.</param>
    /// <exception cref="DatasetException">It's the first of several letters, which may be classes.</exception>
    public static void CheckLetters(FolderTree root, FolderPart a)
    {
        if (Path.GetFileName(a.Place) == "A" && Directory.Exists(Path.Join(root.Path, $"{a.Place[..^1]}C")))
        {
            throw new DatasetException(
                $"dataset.path: {root.Path} has folders A, B and C, which may be classes. "
                    + "Set task to class_conditional, or to paired or unpaired for only A and B (divco init --task TASK)."
            );
        }
    }

    /// <summary>Returns a warning if the folders that became classes may only store images. Null if nothing suggests that.</summary>
    public static string? DoubtClasses(FolderTree root, IReadOnlyList<FolderPart> classes)
    {
        var names = classes.Select(part => part.Name).ToList();
        var splits = root.Folders.Where(folder => LayoutReader.IsSplit(folder.Name));
        var table = splits.Prepend(root).SelectMany(folder => folder.Files).FirstOrDefault(FileKinds.IsTable);
        var areStorage = names.Count > 1 && names.TrueForAll(StorageName().IsMatch);
        var found =
            names.Count == 1
                ? "all images are one class"
                : $"the classes are the folders {CountText.List(names, most: 3)}";
        if (table is not null && (names.Count == 1 || areStorage))
        {
            return $"{found}, because divco doesn't read {Path.GetRelativePath(root.Path, table)}; "
                + $"if it has labels, put each class into its own folder, {FileKinds.OrDataset}";
        }

        return areStorage
            ? $"{found}, which are named like storage folders; to make all images one class, move them into one folder, and set dataset.subfolders: true"
            : null;
    }

    /// <summary>Says how to name folders that aren't classes.</summary>
    public static string AdviseNames(FolderTree root) =>
        "For pairs or two domains, name the inputs trainA and testA, and the targets trainB and testB; "
        + $"links will do: ln -sr FOLDER {root.Path}/trainA. For other images, rename the splits to train and test.";

    /// <summary>Inside a folder named train, a name such as bullet_train is a class.</summary>
    private static string? DescribeSplits(IReadOnlyList<FolderPart> classes)
    {
        var names = classes
            .Where(part => classes.Count > 1 && part.Place == part.Name)
            .Select(part => part.Name)
            .Where(name => WordBreak().Split(name).Any(SplitWord().IsMatch))
            .ToList();
        return names.Count > 0 ? $"some folders are named like splits ({CountText.List(names)})" : null;
    }

    /// <summary>The files of classes are often numbered too, so similar names aren't enough.</summary>
    private static string? DescribeSides(IReadOnlyList<FolderPart> parts)
    {
        var bySize = parts.OrderByDescending(part => part.Files.Count).ToList();
        foreach (var (larger, smaller) in bySize.Zip(bySize.Skip(1)))
        {
            var pairs = _keys.Select(key => Match(larger, smaller, key)).MaxBy(found => found.Count)!;
            if (2 * pairs.Count >= smaller.Files.Count)
            {
                return AreAligned(pairs)
                    ? $"the folders {larger.Place} and {smaller.Place} show the same scenes, such as {Path.GetFileName(pairs[0].Path)} and {Path.GetFileName(pairs[0].Target)}"
                    : null;
            }
        }

        return null;
    }

    private static List<ImageFile> Match(FolderPart a, FolderPart b, Func<string, string> key) =>
        [
            .. from input in NameFiles(a).DistinctBy(file => key(file.Name))
            join target in NameFiles(b).DistinctBy(file => key(file.Name)) on key(input.Name) equals key(target.Name)
            select new ImageFile(input.Path, target.Path),
        ];

    /// <summary>Names the files without the ending that all of them have, such as _mask.</summary>
    private static IEnumerable<(string Name, string Path)> NameFiles(FolderPart part)
    {
        var stems = part.Files.Select(file => Path.GetFileNameWithoutExtension(file.Path)).ToList();
        var ending = stems.Min(stem =>
            stem.Reverse().Zip(stems[0].Reverse()).TakeWhile(letters => letters.First == letters.Second).Count()
        );
        return stems.Zip(part.Files, (stem, file) => (stem[..^ending], file.Path));
    }

    /// <summary>Returns true if an image's edges match those of its partner better than those of other images.</summary>
    private static bool AreAligned(List<ImageFile> pairs)
    {
        var spread = pairs.Chunk(Math.Max(1, pairs.Count / MostCompared)).Select(chunk => chunk[0]).Take(MostCompared);
        var edges = spread.Select(FindEdges).OfType<(float[] Input, float[] Target)>().ToList();
        if (edges.Count < FewestCompared)
        {
            return false;
        }

        var wins = edges.Sum(own =>
            edges.Count(other =>
                TensorPrimitives.Dot(own.Input, own.Target) > TensorPrimitives.Dot(own.Input, other.Target)
            )
        );

        // Between unrelated images, the partner wins half of the comparisons, with a standard error of 0.3 / √n.
        var share = (double)wins / (edges.Count * (edges.Count - 1));
        return share > 0.5 + (1 / Math.Sqrt(edges.Count));
    }

    /// <summary>Returns null if a file isn't usable. The report on the data names such files.</summary>
    private static (float[] Input, float[] Target)? FindEdges(ImageFile pair)
    {
        try
        {
            return (FindEdges(pair.Path), FindEdges(pair.Target!));
        }
        catch (Exception e) when (e is InvalidDataException or IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    /// <summary>Returns the strength of the edges in a thumbnail, with the mean 0 and the norm 1. A flat image gives zeros.</summary>
    private static float[] FindEdges(string path)
    {
        var values = _thumbnail.Prepare(ImageDecoder.Decode(ImageScan.ReadBytes(path)), part: 0).ToValues();
        float[] edges =
        [
            .. from y in Enumerable.Range(0, Side - 1)
            from x in Enumerable.Range(0, Side - 1)
            let at = (y * Side) + x
            select Math.Abs(values[at + 1] - values[at]) + Math.Abs(values[at + Side] - values[at]),
        ];
        TensorPrimitives.Subtract(edges, edges.Average(), edges);
        TensorPrimitives.Divide(edges, Math.Max(1e-6f, TensorPrimitives.Norm(edges)), edges);
        return edges;
    }

    /// <summary>Splits train_A, trainImages and val2017 into their words.</summary>
    [GeneratedRegex("[^A-Za-z]|(?<=[a-z])(?=[A-Z])")]
    private static partial Regex WordBreak();

    [GeneratedRegex(
        @"\A(train|test|val|valid|validation|eval|evaluation|dev|holdout|fold|split)(ing|val)?(set|data)?\z",
        RegexOptions.IgnoreCase
    )]
    private static partial Regex SplitWord();

    [GeneratedRegex(@"\A[0-9]{5,}\z|(part|batch|shard|chunk|images)[-_ ]?[0-9]+\z", RegexOptions.IgnoreCase)]
    private static partial Regex StorageName();

    /// <summary>A number without its leading zeros.</summary>
    [GeneratedRegex("[1-9][0-9]*|0(?![0-9])")]
    private static partial Regex Number();
}
