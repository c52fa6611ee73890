using System.CommandLine;
using DivCo.Cluster.Commands;
using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Server;

/// <summary>The command line of divco-server. Every setting can also come from the environment or from a file.</summary>
internal static class ServerCommandLine
{
    private static readonly Option<string?> _config = new("--config")
    {
        Description = "JSON file of settings, with keys such as api_port; can also be set with DIVCO_SERVER_CONFIG",
    };
    private static readonly Option<bool> _print = new("--print-config")
    {
        Description = "Show every setting and where it comes from, and exit",
    };

    /// <summary>
    /// Creates the command. The command calls <paramref name="run"/> if all options are valid. Otherwise, it prints all errors at once.
    /// </summary>
    public static RootCommand Create(Func<ServerOptions, CancellationToken, Task<int>> run)
    {
        var root = new RootCommand("Start a server, which trains trials on its devices and serves the API.")
        {
            _config,
            _print,
            ProbeCommand.Create(),
            DevicesCommand.Create(),
        };
        var options = AddSettings(root);
        root.Subcommands.Add(GenerateCommand.Create());
        root.Subcommands.Add(ExportCommand.Create());
        root.Subcommands.Add(EvaluateCommand.Create());
        root.Subcommands.Add(ImagesCommand.Create());
        root.Subcommands.Add(GuessCommand.Create());
        root.Subcommands.Add(CheckNetworkCommand.Create());
        root.Subcommands.Add(NetworksCommand.Create());
        root.Subcommands.Add(MeasureCommand.Create());
        root.Subcommands.Add(CreateRestore());
        root.SetAction(
            async (parsed, cancellation) =>
            {
                var configuration = Configure(parsed, options);
                var isForHere = !parsed.GetValue(_print);
                if (!isForHere)
                {
                    await Console.Out.WriteLineAsync(configuration.Print());
                }

                if (await Resolve(configuration, isForHere) is not { } resolved)
                {
                    return 2;
                }

                return isForHere ? await run(resolved, cancellation) : 0;
            }
        );
        return root;
    }

    /// <summary>Creates the command that rebuilds lost records. It accepts all options of the servers, but ignores most of them.</summary>
    private static Command CreateRestore()
    {
        var dryRun = new Option<bool>("--dry-run")
        {
            Description = "Only list what would be restored and what can't be",
        };
        var output = OfflineCommand.Output();
        var restore = new Command(
            "restore",
            "Add sweeps that are in the results folder but not in the records. Takes the servers' options, such as --results and --redis."
        )
        {
            _config,
            dryRun,
            output,
        };
        var options = AddSettings(restore);
        restore.SetAction(
            async (parsed, cancellation) =>
            {
                // Choose free ports, because a running server may be using the configured ones.
                string[] ports = ["api_port", "exchange_port", "admin_port", "silo_port", "gateway_port"];
                var configuration = Configure(
                    parsed,
                    options,
                    [.. ports.Select(port => KeyValuePair.Create(port, (string?)"0"))]
                );
                if (await Resolve(configuration, isForHere: false) is not { } resolved)
                {
                    return 2;
                }

                try
                {
                    var isJson = parsed.GetValue(output) == "json";
                    return await Restoration.Run(resolved, parsed.GetValue(dryRun), isJson, cancellation);
                }
                catch (Exception e) when (e is RedisException or FolderStoreException || LostRecords.IsUnreachable(e))
                {
                    await Console.Error.WriteLineAsync($"divco-server: {e.Message}");
                    return 1;
                }
            }
        );
        return restore;
    }

    private static Dictionary<Setting, Option> AddSettings(Command command)
    {
        var options = Setting.All.ToDictionary(setting => setting, Option);
        foreach (var option in options.Values)
        {
            command.Add(option);
        }

        return options;
    }

    /// <param name="fixedValues">Values that override the command line. The keys are those of <see cref="Setting.Key"/>.</param>
    private static ServerConfiguration Configure(
        ParseResult parsed,
        Dictionary<Setting, Option> options,
        params KeyValuePair<string, string?>[] fixedValues
    )
    {
        var typed = options
            .Where(one => parsed.GetResult(one.Value) is { Implicit: false })
            .Select(one =>
                KeyValuePair.Create(
                    one.Key.Key,
                    one.Key.IsSwitch ? "true" : parsed.GetValue((Option<string?>)one.Value)
                )
            )
            .Where(one => fixedValues.All(value => value.Key != one.Key));
        var file = parsed.GetValue(_config)
            ?? (Environment.GetEnvironmentVariable("DIVCO_SERVER_CONFIG") is { Length: > 0 } named ? named : null);
        return new ServerConfiguration([.. typed, .. fixedValues], Environment.GetEnvironmentVariable, file);
    }

    /// <summary>Resolves the options. If there are errors, prints all of them and returns null.</summary>
    private static async Task<ServerOptions?> Resolve(ServerConfiguration configuration, bool isForHere)
    {
        var resolved = ServerOptionsRules.Resolve(configuration, isForHere);
        foreach (var error in configuration.Errors)
        {
            await Console.Error.WriteLineAsync($"divco-server: {error}");
        }

        return resolved;
    }

    private static Option Option(Setting setting)
    {
        var description = setting.Default is null ? setting.Description : $"{setting.Description} [{setting.Default}]";
        return setting.IsSwitch
            ? new Option<bool>(setting.Flag) { Description = description }
            : new Option<string?>(setting.Flag) { Description = description };
    }
}
