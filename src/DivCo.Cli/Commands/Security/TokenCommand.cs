using System.CommandLine;
using System.Security.Cryptography;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Protocol;

namespace DivCo.Cli.Commands;

/// <summary><c>divco token</c>: creates and prints an API token. The servers' token file only gets its hash, so nobody can read the token there.</summary>
internal static class TokenCommand
{
    public static async Task RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var name = arguments.GetRequiredValue(Arguments.TokenName);
        var role = arguments.GetValue(Arguments.Role);
        var file = arguments.GetRequiredValue(Arguments.TokenFile);
        var known = File.Exists(file) ? await File.ReadAllTextAsync(file, cancel) : "";
        if ($"\n{known}".Contains($"\n{name} ", StringComparison.Ordinal))
        {
            throw new CommandException(
                ExitCode.Usage,
                $"{file} already has a token for {name}; remove its line first, or choose another name"
            );
        }

        var team = arguments.GetValue(Arguments.TokenTeam);
        var token = AccessToken.Create(RandomNumberGenerator.GetBytes(32));
        var until = arguments.GetValue(Arguments.TokenDays) is > 0 and var days
            ? TimeProvider.System.GetUtcNow().AddDays(days)
            : (DateTimeOffset?)null;
        var line = AccessToken.CreateLine(name, role, token, until, team);
        await File.AppendAllTextAsync(file, known is [.., not '\n'] ? $"\n{line}\n" : $"{line}\n", cancel);
        var word = role.ToString().ToLowerInvariant();
        terminal.WriteRemark(
            $"added {name} as {word} to {file}; this is the only time that the token is shown; to use it: export DIVCO_TOKEN=..."
        );
        terminal.WriteResult(
            new
            {
                name,
                role = word,
                team,
                file = Path.GetFullPath(file),
                token,
            },
            token
        );
    }
}
