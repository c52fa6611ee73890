using System.Text.RegularExpressions;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// A pattern for the files of one split, such as <c>train/*/blur/*.png</c>. docs/image-folders.md describes the syntax. Matching never backtracks,
/// so no pattern can make it slow.
/// </summary>
public sealed partial class FilePattern
{
    public const string ClassWord = "{class}",
        AnyWord = "{any}";

    private const string AnyFolders = "**";

    // Patterns have no control characters, so these can stand for the words.
    private const char Star = '*',
        Class = '\u0001',
        Any = '\u0002';

    private static readonly char[] _wildcards = [Star, Class, Any];

    private readonly StringComparison _comparison;
    private readonly List<Name> _names;

    /// <summary>With its dot. Null if any extension matches.</summary>
    private readonly string? _extension;

    /// <param name="text">A pattern in which <see cref="FindError"/> finds none.</param>
    /// <param name="isValidation">True to choose the second part of each <c>{train|val}</c>.</param>
    public FilePattern(string text, bool isValidation, StringComparison comparison = StringComparison.Ordinal)
    {
        _comparison = comparison;
        Text = ChooseSplit(text, isValidation);
        var names = Abbreviate(Text).Split('/');
        var extension = Extension().Match(names[^1]).Value;
        _extension = extension is "" or ".*" ? null : extension;
        names[^1] = names[^1][..^extension.Length];
        DeepLevel = Array.IndexOf(names, AnyFolders);
        _names = [.. names.Select(name => name == AnyFolders ? Name.Parse("") : Name.Parse(name))];
    }

    /// <summary>The pattern, with the folders of its split.</summary>
    public string Text { get; }

    /// <summary>Number of folders in the pattern. <c>**</c> counts as one.</summary>
    public int Depth => _names.Count - 1;

    /// <summary>Position of <c>**</c> among the folders. -1 if there is none.</summary>
    public int DeepLevel { get; }

    public bool IsDeep => DeepLevel >= 0;

    public int Stars => Count(Star);

    public bool HasAny => Count(Any) > 0;

    /// <summary>Returns true if a pattern names validation images too.</summary>
    public static bool HasSplits(string text) => Splits().IsMatch(text);

    /// <summary>Returns what is wrong with a pattern, as the end of a sentence about it. Null if it's valid.</summary>
    public static string? FindError(string text) =>
        FindSyntaxError(ChooseSplit(text, isValidation: false))
        ?? FindSyntaxError(ChooseSplit(text, isValidation: true));

    /// <param name="level">Position of the folder in the pattern.</param>
    public bool MatchesFolder(int level, string name) => _names[level].Match(name, _comparison) is not null;

    /// <summary>Returns the texts that the wildcards match in a file's path. Null if the path doesn't match.</summary>
    /// <param name="path">Relative to the data set's folder.</param>
    public PatternMatch? Match(string path)
    {
        var names = Path.ChangeExtension(path, null).Split('/');
        var extra = names.Length - _names.Count;
        var hasDepth = IsDeep ? extra >= -1 : extra == 0;
        if (!hasDepth || (_extension is not null && !path.EndsWith(_extension, StringComparison.OrdinalIgnoreCase)))
        {
            return null;
        }

        List<(char Wildcard, string Text)> found = [];
        foreach (var (level, name) in _names.Index().Where(name => name.Index != DeepLevel))
        {
            var position = level > DeepLevel ? level + extra : level;
            if (name.Match(names[position], _comparison) is not { } texts)
            {
                return null;
            }

            found.AddRange(name.Wildcards.Zip(texts));
        }

        var stars = string.Join('/', found.Where(one => one.Wildcard == Star).Select(one => one.Text));
        var folders = IsDeep ? string.Join('/', names, DeepLevel, extra + 1) : "";
        var label = found.Find(one => one.Wildcard == Class).Text;
        return label is "" ? null : new(stars, folders, label);
    }

    private static string ChooseSplit(string text, bool isValidation) =>
        Splits().Replace(text, isValidation ? "$2" : "$1");

    private static string Abbreviate(string text) =>
        text.Replace(ClassWord, $"{Class}", StringComparison.Ordinal)
            .Replace(AnyWord, $"{Any}", StringComparison.Ordinal);

    private static string? FindSyntaxError(string text)
    {
        var names = Abbreviate(text).Split('/');
        var plain = names.Where((name, level) => name != AnyFolders || level == names.Length - 1).ToList();
        return names switch
        {
            _ when Array.Exists(names, name => name is "" or "." or "..") =>
                "must name files inside the data set's folder, as train/*.png does; it can't start or end with /, or contain . or .. as a folder",
            _ when Array.Exists(names, name => name.AsSpan().ContainsAny("{|}")) =>
                $"may only use braces in {ClassWord}, {AnyWord} and {{train|val}}, which has exactly two parts; a star matches a brace in a file's name",
            _ when names.Length - plain.Count > 1 => "may have only one **",
            _ when plain.Exists(name => Name.Parse(name).HasAdjacentWildcards) =>
                "has two wildcards without any text between them; for files at any depth, write **/*",
            _ when plain.Sum(name => name.Count(letter => letter == Class)) > 1 => $"may have only one {ClassWord}",
            _ => null,
        };
    }

    private int Count(char wildcard) => _names.Sum(name => name.Wildcards.Count(one => one == wildcard));

    [GeneratedRegex(@"\{((?:[^{|}]|\{class\}|\{any\})*)\|((?:[^{|}]|\{class\}|\{any\})*)\}")]
    private static partial Regex Splits();

    [GeneratedRegex(@"\.(\*|[A-Za-z]{3,4})\z")]
    private static partial Regex Extension();

    /// <summary>The pattern for the name of one folder or file.</summary>
    /// <param name="Texts">The fixed texts before, between and after the wildcards.</param>
    private sealed record Name(string[] Texts, char[] Wildcards)
    {
        public bool HasAdjacentWildcards => Texts.Skip(1).SkipLast(1).Contains("");

        public static Name Parse(string text) =>
            new(text.Split(_wildcards), [.. text.Where(letter => _wildcards.Contains(letter))]);

        /// <summary>Returns the text of each wildcard. Null if the name doesn't match.</summary>
        public string[]? Match(string name, StringComparison comparison)
        {
            if (Wildcards.Length == 0)
            {
                return name.Equals(Texts[0], comparison) ? [] : null;
            }

            var start = Texts[0].Length;
            var end = name.Length - Texts[^1].Length;
            if (start > end || !name.StartsWith(Texts[0], comparison) || !name.EndsWith(Texts[^1], comparison))
            {
                return null;
            }

            // Cut off the shortest texts from the end. The first wildcard gets the rest.
            var rest = name[start..end];
            var found = new string[Wildcards.Length];
            for (var last = found.Length - 1; last > 0; last--)
            {
                var at = rest.LastIndexOf(Texts[last], comparison);
                if (at < 0)
                {
                    return null;
                }

                found[last] = rest[(at + Texts[last].Length)..];
                rest = rest[..at];
            }

            found[0] = rest;
            return found;
        }
    }
}
