using DivCo.Children;

namespace DivCo.Loops;

/// <summary>The comparison of two lists of <see cref="PythonStepDefinition.Libraries"/>.</summary>
internal static class LibraryVersions
{
    private const int MaxShown = 12;
    private const char DigestMark = '#';

    /// <summary>Returns a text for each library that differs. One that only one side has imported doesn't count.</summary>
    /// <param name="describe">Gets the name and the two versions, unless only the files differ.</param>
    public static List<string> Compare(
        IReadOnlyDictionary<string, string> first,
        IReadOnlyDictionary<string, string> second,
        Func<string, string, string, string> describe
    )
    {
        var differences =
            from library in first
            let other = second.GetValueOrDefault(library.Key, library.Value)
            where other != library.Value
            let versions = (First: ReadVersion(library.Value), Second: ReadVersion(other))
            select versions.First == versions.Second
                ? $"{library.Key} has the same version, but other files"
                : describe(library.Key, versions.First, versions.Second);
        var all = differences.Select(ChildFinding.Clean).ToList();
        return all.Count <= MaxShown ? all : [.. all[..MaxShown], $"{all.Count - MaxShown} more differ"];
    }

    /// <summary>Returns a text for each library that has changed, such as "torch was 2.10.0, and is 2.11.0".</summary>
    public static List<string> ListChanges(
        IReadOnlyDictionary<string, string> before,
        IReadOnlyDictionary<string, string> now
    ) => Compare(before, now, (name, old, current) => $"{name} was {old}, and is {current}");

    /// <summary>Returns a warning that names the libraries in which a trial's workers differ. Null if they have the same ones.</summary>
    public static string? DescribeMixture(IEnumerable<IReadOnlyDictionary<string, string>> workers)
    {
        var all = workers.ToList();
        var differences = all.SelectMany(other => Compare(all[0], other, (name, one, two) => $"{name} {one} and {two}"))
            .Distinct()
            .ToList();
        return differences is [] ? null : $"has workers with different libraries: {string.Join("; ", differences)}";
    }

    private static string ReadVersion(string entry) => entry.Split(DigestMark)[0];
}
