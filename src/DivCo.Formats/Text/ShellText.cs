using System.Text;

namespace DivCo.Formats;

/// <summary>Words in commands that users copy into a shell.</summary>
public static class ShellText
{
    /// <summary>Returns a word as a user would type it. Hidden characters become escapes, so the word survives a terminal.</summary>
    public static string Quote(string word)
    {
        if (word.Length > 0 && word.All(IsPlain))
        {
            return word;
        }

        return HiddenCharacters.Find(word) is null && !word.AsSpan().ContainsAny('\n', '\t')
            ? $"'{word.Replace("'", "'\\''", StringComparison.Ordinal)}'"
            : $"$'{string.Concat(Encoding.UTF8.GetBytes(word).Select(Escape))}'";
    }

    private static bool IsPlain(char letter) =>
        char.IsAsciiLetterOrDigit(letter) || "-_./:=,@+".Contains(letter, StringComparison.Ordinal);

    private static string Escape(byte code) => code == ' ' || IsPlain((char)code) ? $"{(char)code}" : $"\\x{code:x2}";
}
