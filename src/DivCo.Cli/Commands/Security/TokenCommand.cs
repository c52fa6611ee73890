using System.CommandLine;
using System.Security.Cryptography;
using System.Text;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cluster.Options;
using DivCo.Formats;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco token</c>: creates and prints an API token, or sets the limits of a user or a team. The servers' token file only gets a token's hash,
/// so nobody can read the token there.
/// </summary>
internal static class TokenCommand
{
    public static async Task RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var name = arguments.GetValue(Arguments.TokenName);
        var file = arguments.GetRequiredValue(Arguments.TokenFile);
        var lines = new TokenLines(File.Exists(file) ? await File.ReadAllLinesAsync(file, cancel) : []);
        var newTeam = DescribeNewTeam(arguments.GetValue(Arguments.TokenTeam), lines.ListTeams());

        // A limit alone creates no token, because its user may have been revoked.
        var hasLimit = ReadChanges(arguments, Arguments.MaxPriority, Arguments.MaxDevices) is not [];
        if (name is null || lines.HasToken(name) || (hasLimit && !DescribesToken(arguments)))
        {
            var limits = name is null ? LimitTeam(arguments, lines) : LimitUser(arguments, lines, name);
            await SaveChangesAsync();
            if (name is not null && !lines.HasToken(name))
            {
                terminal.WriteNotice($"{name} has no token in {file}; to create one, run: divco token {name}");
            }

            terminal.WriteNotice(
                $"changed {file}; servers that read it apply this within seconds, also to running trials"
            );
            terminal.WriteResult(new { limits, file = Path.GetFullPath(file) }, limits);
            return;
        }

        var role = arguments.GetValue(Arguments.Role);
        var token = AccessToken.Create(RandomNumberGenerator.GetBytes(32));
        var until = arguments.GetValue(Arguments.TokenDays) is > 0 and var days
            ? TimeProvider.System.GetUtcNow().AddDays(days)
            : (DateTimeOffset?)null;
        lines.Add(AccessToken.CreateLine(name, role, token, until));
        if (ReadChanges(arguments, Arguments.TokenTeam, Arguments.MaxPriority, Arguments.MaxDevices) is [_, ..] changes)
        {
            lines.SetLimits(TokenFile.User, name, changes);
        }

        await SaveChangesAsync();
        var word = role.ToString().ToLowerInvariant();
        terminal.WriteNotice(
            $"added {name} as {word} to {file}; this is the only time that the token is shown; to use it: export DIVCO_TOKEN=..."
        );
        terminal.WriteResult(
            new
            {
                name,
                role = word,
                team = arguments.GetValue(Arguments.TokenTeam),
                file = Path.GetFullPath(file),
                token,
            },
            token
        );

        async Task SaveChangesAsync()
        {
            await SaveAsync(file, lines);
            if (newTeam is not null)
            {
                terminal.WriteNotice(newTeam);
            }
        }
    }

    /// <summary>Returns a notice if a team is new beside others. Its name may be mistyped, and then its members would escape their limits.</summary>
    private static string? DescribeNewTeam(string? team, List<string> known) =>
        team is null or TokenLines.None || known.Count == 0 || known.Contains(team)
            ? null
            : $"{team} is a new team; so far, the file had {CountText.List(known)}{NearestKey.Suggest(team, known)}";

    private static string LimitUser(ParseResult arguments, TokenLines lines, string name)
    {
        var changes = ReadChanges(arguments, Arguments.TokenTeam, Arguments.MaxPriority, Arguments.MaxDevices);
        if (changes is [] || DescribesToken(arguments))
        {
            throw new CommandException(
                ExitCode.Usage,
                $"{arguments.GetValue(Arguments.TokenFile)} already has a token for {name}; to replace it, remove its line first; "
                    + "to change the user's limits, give only --team, --max-priority or --max-devices"
            );
        }

        return lines.SetLimits(TokenFile.User, name, changes);
    }

    private static string LimitTeam(ParseResult arguments, TokenLines lines)
    {
        var changes = ReadChanges(arguments, Arguments.MaxPriority, Arguments.MaxDevices);
        var team = arguments.GetValue(Arguments.TokenTeam);
        if (team is null or TokenLines.None || changes is [] || DescribesToken(arguments))
        {
            throw new CommandException(
                ExitCode.Usage,
                "name a user, as in 'divco token bob'; or limit a team, as in 'divco token --team vision --max-devices 32'"
            );
        }

        return lines.SetLimits(TokenFile.Team, team, changes);
    }

    private static bool DescribesToken(ParseResult arguments) =>
        arguments.IsGiven(Arguments.Role) || arguments.IsGiven(Arguments.TokenDays);

    /// <summary>Returns the given options as words of the file, such as max-devices=8.</summary>
    private static List<string> ReadChanges(ParseResult arguments, params Option<string?>[] options) =>
        [.. options.Where(arguments.IsGiven).Select(option => $"{option.Name[2..]}={arguments.GetValue(option)}")];

    /// <summary>Overwrites the file in place, so that it keeps its owner, and a server never finds it empty.</summary>
    private static async Task SaveAsync(string file, TokenLines lines)
    {
        await using var stream = new FileStream(file, FileMode.OpenOrCreate, FileAccess.Write, FileShare.ReadWrite);
        await stream.WriteAsync(Encoding.UTF8.GetBytes(lines.ToString()));
        stream.SetLength(stream.Position);
    }
}
