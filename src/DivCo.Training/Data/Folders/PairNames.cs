using System.Text.RegularExpressions;

namespace DivCo.Training.Data.Folders;

/// <summary>The names of the folders and files of pairs, as data sets for super-resolution have them.</summary>
internal static partial class PairNames
{
    /// <summary>The words for the folders with the inputs and the targets.</summary>
    public const string Low = "LR",
        High = "HR";

    /// <summary>Returns true if a folder's name has a word, in upper or lower case. DIV2K_train_LR and trainLR both have train and LR.</summary>
    public static bool HasWord(string name, string word) =>
        WordBreak().Split(name).Contains(word, StringComparer.OrdinalIgnoreCase);

    /// <summary>Pairs the files with the same name. If there are none, pairs those whose names differ only in an ending, such as 0001x2 and 0001.</summary>
    /// <param name="inputs">The paths of the files, by their names without extensions.</param>
    public static ImageFile[] Match(
        IReadOnlyDictionary<string, string> inputs,
        IReadOnlyDictionary<string, string> targets
    )
    {
        var pairs = Join(inputs, targets);
        return pairs.Length > 0 ? pairs : Join(RemoveEndings(inputs), RemoveEndings(targets));
    }

    private static ImageFile[] Join(
        IReadOnlyDictionary<string, string> inputs,
        IReadOnlyDictionary<string, string> targets
    ) =>
        [
            .. from input in inputs
            where targets.ContainsKey(input.Key)
            select new ImageFile(input.Value, targets[input.Key]),
        ];

    /// <summary>Leaves out files that would get the same name, such as 0001x2 and 0001x4.</summary>
    private static SortedDictionary<string, string> RemoveEndings(IReadOnlyDictionary<string, string> files)
    {
        var groups = files.GroupBy(file => Ending().Replace(file.Key, ""), file => file.Value);
        var single = groups.Where(group => group.Count() == 1).ToDictionary(group => group.Key, Enumerable.Single);
        return new(single, StringComparer.Ordinal);
    }

    [GeneratedRegex("[^A-Za-z0-9]|(?<=[a-z])(?=[A-Z])")]
    private static partial Regex WordBreak();

    [GeneratedRegex(@"([_-]?x[0-9]{1,2}[mdw]?|[_-](LR|HR))\z", RegexOptions.IgnoreCase)]
    private static partial Regex Ending();
}
