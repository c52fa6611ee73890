using System.Text.RegularExpressions;

namespace DivCo.Formats;

/// <summary>
/// The value of a setting whose file or folder a client has sent: <c>train.py:main@sha256:...</c>. The hash identifies the content. The name is only
/// for people, and servers never open it.
/// </summary>
public static partial class UploadName
{
    /// <summary>The regular expression for the name of a stored upload: its hash, and an ending for its kind.</summary>
    public const string FilePattern = @"[0-9a-f]{64}\.(bundle|safetensors|pack|images)";

    private const string Separator = "@sha256:";

    public static string Join(string name, string sha256) => name + Separator + sha256;

    /// <summary>Reverses <see cref="Join"/>. For any other text, returns the text and null.</summary>
    public static (string Name, string? Sha256) Split(string value) =>
        value.LastIndexOf(Separator, StringComparison.Ordinal) is >= 0 and var at
        && value[(at + Separator.Length)..] is var sha256
        && IsHash(sha256)
            ? (value[..at], sha256)
            : (value, null);

    /// <summary>Returns true if a text is a SHA-256 in lower-case hexadecimal digits.</summary>
    public static bool IsHash(string text) => text.Length == 64 && text.All(char.IsAsciiHexDigitLower);

    public static bool IsFileName(string name) => FileName().IsMatch(name);

    [GeneratedRegex($@"\A{FilePattern}\z")]
    private static partial Regex FileName();
}
