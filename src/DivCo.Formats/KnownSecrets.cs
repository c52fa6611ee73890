using System.Text.RegularExpressions;

namespace DivCo.Formats;

/// <summary>The values of the secret environment variables, by the rule of <c>divco/_bundle/environment.py</c>.</summary>
public sealed partial class KnownSecrets(IEnumerable<(string Name, string Value)> variables)
{
    private const int ShortestSecret = 8;

    public IReadOnlyList<(string Name, string Value)> All { get; } =
    [.. variables.Where(one => SecretName().IsMatch(one.Name) && IsLong(one.Value) && !Path.Exists(one.Value))];

    /// <summary>Reads those of this process.</summary>
    public static KnownSecrets Read() =>
        new(
            from string name in Environment.GetEnvironmentVariables().Keys
            select (name, Environment.GetEnvironmentVariable(name) ?? "")
        );

    /// <summary>Replaces each secret in a text with the name of its variable. That includes single lines of a longer one, such as a key.</summary>
    public string Blank(string text)
    {
        var lines =
            from secret in All
            from line in secret.Value.Split('\n', StringSplitOptions.TrimEntries)
            where IsLong(line)
            orderby line.Length descending
            select (secret.Name, Text: line);
        return lines.Aggregate(text, (rest, line) =>
            rest.Replace(line.Text, $"<{line.Name}>", StringComparison.Ordinal)
        );
    }

    /// <summary>Returns the place from which the end of a text could be the start of a secret. That is its length if there is none, and never 0.</summary>
    public int FindOpenEnd(string text)
    {
        var starts =
            from secret in All
            from start in Enumerable.Range(1, Math.Max(0, text.Length - 1)).TakeLast(secret.Value.Length)
            where secret.Value.AsSpan().StartsWith(text.AsSpan(start), StringComparison.Ordinal)
            select start;
        return starts.Append(text.Length).Min();
    }

    private static bool IsLong(string value) => value.Length >= ShortestSecret;

    [GeneratedRegex(
        "(?<![A-Z])(APIKEY|AUTH|CREDENTIALS|KEY|PASS|PASSWD|PASSWORD|PAT|SECRET|TOKEN)(?![A-Z])",
        RegexOptions.IgnoreCase
    )]
    private static partial Regex SecretName();
}
