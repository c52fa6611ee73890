using System.Text;
using System.Text.RegularExpressions;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Submit.Spec;

/// <summary>Paths that users write in files. No shell replaces <c>~</c> and variables in a file, so this class replaces them.</summary>
internal static partial class UserPath
{
    /// <summary>Replaces a leading ~ with the home folder, and variables with their values. Variables that aren't set stay as written.</summary>
    /// <param name="variable">Returns the value of an environment variable.</param>
    public static string Expand(string path, Func<string, string?> variable)
    {
        var isInHome = path == "~" || path.StartsWith("~/", StringComparison.Ordinal);
        var absolute = isInHome && variable("HOME") is { Length: > 0 } home ? home.TrimEnd('/') + path[1..] : path;
        return Variables().Replace(absolute, match => variable(match.Groups["name"].Value) ?? match.Value);
    }

    /// <inheritdoc cref="Expand(string, Func{string, string?})"/>
    public static string Expand(string path) => Expand(path, Environment.GetEnvironmentVariable);

    /// <summary>Returns the probable reason why a folder is missing, with a leading semicolon. Empty if no probable reason was found.</summary>
    public static string ExplainMissing(string path)
    {
        if (File.Exists(path))
        {
            return System.IO.Path.GetExtension(path) is ".yaml" or ".yml"
                ? $"; it is a sweep file; to train it, run: divco run {ShellText.Quote(path)}"
                : "; it is a file, not a folder; if it is an archive, unpack it";
        }

        var variable = Variables().Match(path);
        return path switch
        {
            _ when variable.Success => $"; the variable {variable.Groups["name"].Value} is not set",
            ['%', ..] => "; write variables as $NAME, not %NAME%",
            ['~', not '/', ..] => "; ~ stands only for your own home folder",
            ['"' or '\'', ..] => "; leave out the inner quotes",
            [_, ':', '\\', ..] => "; it is a Windows path: in WSL, C:\\ is /mnt/c/",
            _ when path.Contains('\\') => "; write / between folders, not \\",
            _ when path.Contains("://", StringComparison.Ordinal) => "; it is a URL: name a folder on this machine",
            _ when HasOtherAccents(path) =>
                "; its name is stored with other Unicode accents, as on macOS: copy it from ls, or rename the folder",
            _ => "",
        };
    }

    /// <summary>Returns true if the first missing folder of a path has a sibling that only looks the same.</summary>
    private static bool HasOtherAccents(string path)
    {
        if (Ascii.IsValid(path) || System.IO.Path.GetDirectoryName(path) is not { } parent)
        {
            return false;
        }

        var siblings = new DirectoryInfo(parent == "" ? "." : parent);
        var name = ImageReader.Latest.Normalize(System.IO.Path.GetFileName(path));
        return siblings.Exists
            ? siblings
                .EnumerateDirectories("*", new EnumerationOptions())
                .Any(one => ImageReader.Latest.Normalize(one.Name) == name)
            : HasOtherAccents(parent);
    }

    [GeneratedRegex(@"\$(\{(?<name>\w+)\}|(?<name>\w+))")]
    private static partial Regex Variables();
}
