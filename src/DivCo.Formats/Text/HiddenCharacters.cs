using System.Text.RegularExpressions;

namespace DivCo.Formats;

/// <summary>
/// Characters that are invisible, or that look like a space, a hyphen or a quote. They come with text that was copied from a web page or a document,
/// and make a wrong word look right.
/// </summary>
public static partial class HiddenCharacters
{
    /// <summary>Replaces such characters with their numbers and names, such as <c>&lt;U+00A0 no-break space&gt;</c>. Keeps line feeds and tabs.</summary>
    public static string Reveal(string text) => Runs().Replace(text, Describe);

    /// <summary>
    /// Like <see cref="Reveal"/>, but only for the characters that control a terminal or reorder its text. Dashes, quotes and the joiners
    /// of an emoji stay.
    /// </summary>
    public static string Escape(string text) => ControlRuns().Replace(text, Describe);

    /// <summary>Like <see cref="Escape"/>, for a cell or another part of one line.</summary>
    public static string EscapeInLine(string text) =>
        Escape(text).Replace("\n", @"\n", StringComparison.Ordinal).Replace("\t", @"\t", StringComparison.Ordinal);

    /// <summary>Returns the position of the first such character. Null if there is none.</summary>
    public static int? Find(string text) => Runs().Match(text) is { Success: true } run ? run.Index : null;

    /// <summary>Returns true if a word seems to start with a hyphen.</summary>
    public static bool StartsWithDash(string word) => LeadingDash().IsMatch(word);

    private static string Describe(Match run) =>
        $"<{(run.Length > 1 ? $"{run.Length} x " : "")}U+{(int)run.Value[0]:X4} {NameOf(run.Value[0])}>";

    private static string NameOf(char character) =>
        character switch
        {
            '\e' => "escape",
            '\r' => "carriage return",
            '\u00A0' or '\u2007' or '\u202F' => "no-break space",
            '\u00AD' => "soft hyphen",
            '\u200B' => "zero-width space",
            '\uFEFF' => "byte order mark",
            '\u2013' => "en dash",
            '\u2014' => "em dash",
            '\u2212' => "minus sign",
            >= '\u2018' and <= '\u201F' => "typographic quote",
            >= '\uFF01' and <= '\uFF5E' when !char.IsLetter(character) =>
                $"full-width {(char)(character - '\uFF01' + '!')}",
            _ when StartsWithDash($"{character}") => "typographic dash",
            _ when char.IsWhiteSpace(character) => "special space",
            _ => "invisible character",
        };

    [GeneratedRegex(@"([\p{Cc}\p{Cf}\p{Z}\p{Pd}\u2018-\u201F\u2212\u3164\uFF0C\uFF1A-[ \t\n\u002D]])\1*")]
    private static partial Regex Runs();

    [GeneratedRegex(@"([\p{Cc}\u2028-\u202E\u2066-\u2069-[\t\n]])\1*")]
    private static partial Regex ControlRuns();

    [GeneratedRegex(@"\A[\p{Cf}\p{Z}]*[\p{Pd}\u2212]")]
    private static partial Regex LeadingDash();
}
