using System.CommandLine;
using System.Security.Cryptography;
using System.Text.Json.Nodes;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Protocol;

namespace DivCo.Cli.Commands;

/// <summary><c>divco token</c>: creates and prints an API token. The servers' token file only gets its hash, so nobody can read the token there.</summary>
internal static class TokenCommand
{
    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var (name, role, file) = (
            arguments.GetRequiredValue(Arguments.TokenName),
            arguments.GetValue(Arguments.Role),
            arguments.GetRequiredValue(Arguments.TokenFile)
        );
        if (
            File.Exists(file)
            && (await File.ReadAllLinesAsync(file, cancel)).Any(line =>
                line.StartsWith(name + " ", StringComparison.Ordinal)
            )
        )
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
        var separator =
            File.Exists(file)
            && await File.ReadAllTextAsync(file, cancel) is { Length: > 0 } text
            && !text.EndsWith('\n')
                ? "\n"
                : "";
        await File.AppendAllTextAsync(
            file,
            separator + AccessToken.CreateLine(name, role, token, until, team) + "\n",
            cancel
        );
        if (terminal.Json)
        {
            terminal.WriteJson(
                new JsonObject
                {
                    ["name"] = name,
                    ["role"] = role.ToString().ToLowerInvariant(),
                    ["team"] = team,
                    ["file"] = Path.GetFullPath(file),
                    ["token"] = token,
                }
            );
            return ExitCode.Ok;
        }

        terminal.Error.WriteLine(
            $"added {name} as {role.ToString().ToLowerInvariant()} to {file}; this is the only time that the token is shown; to use it: export DIVCO_TOKEN=..."
        );
        terminal.Out.WriteLine(token);
        return ExitCode.Ok;
    }
}
