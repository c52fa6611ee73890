using System.CommandLine;
using System.CommandLine.Parsing;
using DivCo.Cli.Output;
using DivCo.Cluster.Options;
using DivCo.Workers;

namespace DivCo.Cli.Options;

/// <summary>A command that takes the settings of a server. Every setting can also come from the environment.</summary>
internal sealed class ServerCommand(string name, Predicate<ParseResult> computes, string description)
    : Subcommand(name, computes, description, Prepare)
{
    /// <summary>Adds an option for each setting. That loads the server's code, so call it only if the user chose this command.</summary>
    public void AddSettings()
    {
        foreach (var setting in Setting.All)
        {
            var describesDefault = setting.Description.Contains("(default:", StringComparison.Ordinal);
            var help =
                setting.Default is null || describesDefault
                    ? setting.Description
                    : $"{setting.Description} [{setting.Default}]";
            Option option = setting.IsSwitch
                ? new Option<bool>(setting.Flag)
                : new Option<string?>(setting.Flag) { HelpName = "value" };
            option.Description = help;
            option.Hidden = setting.IsHidden;
            Add(option);
        }
    }

    private static void Prepare(ParseResult parsed)
    {
        var isPythonOnly = parsed.GetResult(LoopHalf.ServerOption) is OptionResult { Implicit: false };
        (isPythonOnly ? TrainingHalf.Loop : TrainingHalf.BuiltIn).PrepareProcess();
    }

    public static ServerConfiguration Configure(ParseResult parsed)
    {
        var typed =
            from setting in Setting.All
            where parsed.GetResult(setting.Flag) is OptionResult { Implicit: false }
            select KeyValuePair.Create(setting.Key, setting.IsSwitch ? "true" : parsed.GetValue<string?>(setting.Flag));
        return Configure(typed);
    }

    /// <summary>Returns the configuration of a server that has these values on its command line, and this process's environment.</summary>
    public static ServerConfiguration Configure(IEnumerable<KeyValuePair<string, string?>> typed)
    {
        var environment = Environment
            .GetEnvironmentVariables()
            .Keys.Cast<string>()
            .ToDictionary(name => name, Environment.GetEnvironmentVariable);
        return new ServerConfiguration(typed, environment);
    }

    /// <exception cref="CommandException">Some settings are invalid. It has an error for each.</exception>
    public static ServerOptions Resolve(ServerConfiguration configuration, bool isForHere) =>
        ServerOptionsRules.Resolve(configuration, isForHere)
        ?? throw new CommandException(ExitCode.Usage, [.. configuration.Errors]);
}
