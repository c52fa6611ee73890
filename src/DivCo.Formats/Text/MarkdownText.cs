using System.Text.RegularExpressions;

namespace DivCo.Formats;

/// <summary>Users' text in the Markdown that divco writes.</summary>
public static partial class MarkdownText
{
    /// <summary>Returns text for the middle of a paragraph. It makes no link, tag, formula or emphasis, and starts no new line.</summary>
    public static string Escape(string text) => Markup().Replace(HiddenCharacters.EscapeInLine(text), @"\$0");

    // An underscore inside a word is no markup.
    [GeneratedRegex(@"[\\`*\[\]<>&~|$]|(?<![\p{L}\p{N}])_|_(?![\p{L}\p{N}])|:(?=//)")]
    private static partial Regex Markup();
}
