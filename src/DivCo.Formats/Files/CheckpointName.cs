using System.Globalization;
using System.Text.RegularExpressions;

namespace DivCo.Formats;

/// <summary>Folder names of checkpoints, such as <c>step-000200-e8</c>: the number of completed steps and the quorum epoch of the writer.</summary>
public static partial class CheckpointName
{
    /// <summary>Returns the folder name. The step has at least six digits, so names of the same epoch sort by step.</summary>
    public static string Format(int step, uint epoch) => $"step-{step:D6}-e{epoch}";

    /// <summary>
    /// Parses a folder name. Accepts exactly the output of <see cref="Format"/>: no paths, and no other spelling of the same numbers.
    /// </summary>
    public static bool TryParse(string name, out int step, out uint epoch)
    {
        step = 0;
        epoch = 0;
        Match match = Pattern().Match(name);
        return match.Success
            && int.TryParse(match.Groups[1].ValueSpan, NumberStyles.None, null, out step)
            && uint.TryParse(match.Groups[2].ValueSpan, NumberStyles.None, null, out epoch)
            && Format(step, epoch) == name;
    }

    [GeneratedRegex(@"\Astep-([0-9]{6,10})-e([0-9]{1,10})\z", RegexOptions.CultureInvariant)]
    private static partial Regex Pattern();
}
