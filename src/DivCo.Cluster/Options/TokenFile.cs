using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using DivCo.Protocol;

namespace DivCo.Cluster.Options;

/// <summary>
/// The file of valid tokens, stored as hashes. A line has a name, a role, a hash and optionally an expiry time, a team and limits.
/// A line such as <c>team vision max-devices=32</c> limits a team.
/// Empty lines and lines starting with # are ignored.
/// </summary>
internal sealed class TokenFile(
    string name,
    IReadOnlyList<string> lines,
    IReadOnlyList<(byte[] Hash, TokenHolder Holder)> known
)
{
    private const string LimitExamples = "max-priority=0 or max-devices=8, each once";

    public string Name => name;

    public IReadOnlyList<string> Lines => lines;

    public int Count => known.Count;

    public IReadOnlyList<Quota> Quotas { get; private init; } = [];

    public bool HasErrors { get; private init; }

    /// <returns>The tokens of the valid lines, and the errors of the other lines.</returns>
    public static (TokenFile Tokens, IReadOnlyList<string> Errors) Parse(string name, IReadOnlyList<string> lines)
    {
        List<string> errors = [];
        List<(byte[] Hash, TokenHolder Holder)> tokens = [];
        HashSet<string> names = [],
            inDoubt = [];
        Dictionary<string, Quota?> teams = [];
        foreach (var (number, line) in lines.Index())
        {
            var words = line.Split(' ', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries);
            if (words.Length == 0 || words[0][0] == '#')
            {
                continue;
            }

            if (words is ["team", var team, .. var limits] && !limits.Any(AccessToken.IsHash))
            {
                teams[team] = teams.ContainsKey(team)
                    ? null
                    : limits.Aggregate((Quota?)new($"team {team}", NameList.Empty), AddLimit);
                if (teams[team] is null)
                {
                    errors.Add($"{name}, line {number + 1}: expected one line for team {team}, with {LimitExamples}");
                }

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
        tokens.RemoveAll(token => teams.TryGetValue(token.Holder.Team ?? "", out var quota) && quota is null);
        var quotas = ListQuotas(tokens.ConvertAll(token => token.Holder), teams);
        return (new TokenFile(name, lines, tokens) { Quotas = quotas, HasErrors = errors.Count > 0 }, errors);
    }

    private static List<Quota> ListQuotas(List<TokenHolder> holders, Dictionary<string, Quota?> teams)
    {
        var ofTeams =
            from members in holders.GroupBy(holder => holder.Team ?? "", holder => holder.OwnerName)
            let quota = teams.GetValueOrDefault(members.Key)
            where quota is not null
            select quota with
            {
                Users = new([.. members]),
            };
        return [.. holders.Select(holder => holder.Quota).OfType<Quota>(), .. ofTeams];
    }

    /// <summary>Returns null if the word is no valid limit, or repeats one.</summary>
    private static Quota? AddLimit(Quota? quota, string word) =>
        (quota, word.Split('=')) switch
        {
            ({ MaxPriority: null }, ["max-priority", var text]) when int.TryParse(text, out var priority) => quota with
            {
                MaxPriority = priority,
            },
            ({ MaxDevices: null }, ["max-devices", var text])
                when int.TryParse(text, out var devices) && devices >= 0 => quota with
            {
                MaxDevices = devices,
            },
            _ => null,
        };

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
                _ when AddLimit(holder.Quota ?? new(name, new([holder.OwnerName])), option) is { } quota => holder with
                {
                    Quota = quota,
                },
                _ => null,
            };
            if (holder is null)
            {
                return (
                    null,
                    $"'{option}' is not an expiry time, a team or a limit; write until=2027-01-31T00:00:00Z, team=vision, {LimitExamples}"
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
