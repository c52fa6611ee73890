using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using DivCo.Protocol;

namespace DivCo.Cluster.Options;

/// <summary>
/// The file of valid tokens, stored as hashes. A line has a name, a role, a hash and optionally an expiry time and a team.
/// Empty lines and lines starting with # are ignored.
/// </summary>
internal sealed class TokenFile(
    string name,
    IReadOnlyList<string> lines,
    IReadOnlyList<(byte[] Hash, TokenHolder Holder)> known
)
{
    public string Name => name;

    public IReadOnlyList<string> Lines => lines;

    public int Count => known.Count;

    /// <returns>The tokens of the valid lines, and the errors of the other lines.</returns>
    public static (TokenFile Tokens, IReadOnlyList<string> Errors) Parse(string name, IReadOnlyList<string> lines)
    {
        List<string> errors = [];
        List<(byte[] Hash, TokenHolder Holder)> tokens = [];
        HashSet<string> names = [],
            inDoubt = [];
        foreach (var (number, line) in lines.Index())
        {
            var words = line.Split(' ', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries);
            if (words.Length == 0 || words[0][0] == '#')
            {
                continue;
            }

            var (holder, fault) = ParseLine(words);
            if (names.Add(words[0]) && holder is not null)
            {
                tokens.Add((Encoding.ASCII.GetBytes(words[2]), holder));
                continue;
            }

            inDoubt.Add(words[0]);
            fault ??= $"{words[0]} already has a line";
            errors.Add($"{name}, line {number + 1}: {fault}; run 'divco token' to write a valid line");
        }

        if (tokens.Count == 0 && errors.Count == 0)
        {
            errors.Add($"{name} has no tokens, so nobody could log in; run 'divco token' to add one");
        }

        // A second line for a name may be meant to replace the first one, with a lower role or another token.
        tokens.RemoveAll(token => inDoubt.Contains(token.Holder.Name));
        return (new TokenFile(name, lines, tokens), errors);
    }

    /// <returns>The holder of a valid line, or else the error.</returns>
    private static (TokenHolder? Holder, string? Fault) ParseLine(string[] words)
    {
        if (words is not [var name, var word, var hash, .. var options])
        {
            return (null, "expected a name, a role, a hash and optionally until=<time> and team=<name>");
        }

        if (AccessToken.ParseRole(word) is not { } role)
        {
            return (null, $"'{word}' is not a role; use viewer, submitter or operator");
        }

        if (!AccessToken.IsHash(hash))
        {
            return (
                null,
                "the third word is not a token's hash; expected sha256: and 64 digits 0-9a-f, never the token itself"
            );
        }

        var holder = new TokenHolder(name, role);
        foreach (var option in options)
        {
            holder = option.Split('=') switch
            {
                ["until", var text] when holder.Until is null && ParseTime(text) is { } time => holder with
                {
                    Until = time,
                },
                ["team", var team] when holder.Team is null && SweepId.IsValid(team) => holder with { Team = team },
                _ => null,
            };
            if (holder is null)
            {
                return (
                    null,
                    $"'{option}' is not an expiry time or a team; write until=2027-01-31T00:00:00Z or team=vision, each once"
                );
            }
        }

        return (holder, null);
    }

    private static DateTimeOffset? ParseTime(string text) =>
        DateTimeOffset.TryParseExact(text, AccessToken.TimeFormat, null, DateTimeStyles.AssumeUniversal, out var time)
            ? time
            : null;

    /// <summary>
    /// Finds the holder of a token. The search takes equally long for all tokens, so that its duration reveals nothing about the token.
    /// </summary>
    public TokenHolder? Find(string token)
    {
        var hash = Encoding.ASCII.GetBytes(AccessToken.Hash(token));
        TokenHolder? found = null;
        foreach (var (stored, holder) in known)
        {
            found = CryptographicOperations.FixedTimeEquals(stored, hash) ? holder : found;
        }

        return found;
    }
}
