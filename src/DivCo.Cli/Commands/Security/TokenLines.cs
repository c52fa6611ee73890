using DivCo.Cluster.Options;

namespace DivCo.Cli.Commands;

/// <summary>The lines of a token file while <c>divco token</c> changes them. Comments and the other lines stay as they are.</summary>
internal sealed class TokenLines(string[] lines)
{
    /// <summary>The value of an option that removes a team or a limit.</summary>
    public const string None = "none";

    private readonly List<string> _lines = [.. lines];

    public bool HasToken(string user) =>
        _lines.Select(TokenFile.Split).Any(words => words.FirstOrDefault() == user && !TokenFile.HasLimits(words));

    /// <summary>Lists the teams that have limits or members, in alphabetical order.</summary>
    public List<string> ListTeams()
    {
        const string Membership = $"{TokenFile.Team}=";
        var limits = _lines.Select(TokenFile.Split).Where(TokenFile.HasLimits).ToList();
        var limited = limits.Where(words => words[0] == TokenFile.Team).Select(words => words[1]);
        var joined =
            from words in limits
            from word in words
            where word.StartsWith(Membership, StringComparison.Ordinal)
            select word[Membership.Length..];
        return [.. limited.Union(joined).Order(StringComparer.Ordinal)];
    }

    public void Add(string line) => _lines.Add(line);

    /// <summary>Changes the line of a user or a team, and returns it. A line without limits stays, so that servers lift the earlier ones.</summary>
    /// <param name="changes">Words such as max-devices=8 or max-devices=none.</param>
    public string SetLimits(string kind, string name, IReadOnlyList<string> changes)
    {
        var options = _lines.Where(IsOwn).SelectMany(line => TokenFile.Split(line)[2..]).ToList();
        options.RemoveAll(option => changes.Any(change => change.Split('=')[0] == option.Split('=')[0]));
        options.AddRange(changes.Where(change => change.Split('=')[1] != None));

        var changed = string.Join(' ', [kind, name, .. options]);
        var place = _lines.FindIndex(IsOwn);
        _lines.RemoveAll(IsOwn);
        _lines.Insert(place < 0 ? _lines.Count : place, changed);
        return changed;

        bool IsOwn(string line)
        {
            var words = TokenFile.Split(line);
            return TokenFile.HasLimits(words) && words[0] == kind && words[1] == name;
        }
    }

    public override string ToString() => string.Concat(_lines.Select(line => $"{line}\n"));
}
