using System.CommandLine;
using System.CommandLine.Help;
using System.CommandLine.Parsing;
using DivCo.Cli.Options;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Commands;

/// <summary>Error messages for invalid command lines: unknown options, unexpected arguments and missing ones.</summary>
internal static class CommandLineErrors
{
    /// <summary>Maps options of other tools to the options of divco that users probably mean.</summary>
    private static readonly Dictionary<string, string> _meant = new()
    {
        ["--gpus"] = "--devices",
        ["--gpu"] = "--devices",
        ["--cuda"] = "--devices",
        ["--out"] = "--results",
        ["--outdir"] = "--results",
        ["--output-dir"] = "--results",
        ["--save-dir"] = "--results",
        ["--logdir"] = "--results",
        ["--nproc"] = "--processes",
        ["--port"] = "--api-port",
        ["--api-port"] = "--port",
        ["--resume"] = "--id",
        ["--continue"] = "--id",
    };

    /// <summary>
    /// Maximum number of commands to suggest for an option that the user's command doesn't have. If more commands have this option, none is
    /// suggested.
    /// </summary>
    private const int MostCommands = 3;

    private static readonly Argument[] _sweepFiles =
    [
        Arguments.File,
        Arguments.Source,
        InitCommand.Folder,
        ExtendCommand.File,
    ];

    /// <summary>Returns the errors of a command line, followed by a line that says how to get help. Empty if the command line is valid.</summary>
    public static IReadOnlyList<string> Find(ParseResult parsed) =>
        FindErrors(parsed).Concat(FindUrls(parsed)).ToList() is { Count: > 0 } errors
            ? [.. errors, $"see '{NameOf(parsed.CommandResult)} --help'"]
            : [];

    private static IEnumerable<string> FindUrls(ParseResult parsed) =>
        from given in parsed.CommandResult.Children.OfType<OptionResult>()
        where given.Option.HelpName is "folder" or "file"
        from token in given.Tokens
        let problem = Formats.LocalPath.FindProblem(token.Value)
        where problem is not null
        select $"{given.Option.Name} {token.Value}: {problem}";

    private static List<string> FindErrors(ParseResult parsed)
    {
        var command = parsed.CommandResult;

        // Look for unknown options first. For 'divco run --gpus 2 sweep.yaml', the parser would take '--gpus' for the file, and complain about the '2'.
        // A field may start with a dash, and its command checks it.
        List<string> given =
        [
            .. command
                .Children.OfType<ArgumentResult>()
                .Where(argument => argument.Argument != Arguments.Field)
                .SelectMany(argument => argument.Tokens)
                .Select(token => token.Value),
        ];
        var afterDashes = parsed.Tokens.SkipWhile(token => token.Type != TokenType.DoubleDash).Select(one => one.Value);
        var unknown = given.Concat(parsed.UnmatchedTokens).Where(IsOption).Except(afterDashes).ToList();
        if (unknown.Count > 0)
        {
            return [.. unknown.Select(option => ExplainOption(option, parsed))];
        }

        var extra = parsed.UnmatchedTokens.Select(word => ExplainWord(word, given, command));
        List<string> errors =
        [
            .. extra,
            .. parsed.Errors.Select(error => ExplainMissing(error, command)).OfType<string>(),
        ];

        // A server checks its options together with its other settings.
        return errors.Count > 0 || command.Command is ServerCommand ? errors : [.. ExplainEmptyValues(command)];
    }

    private static IEnumerable<string> ExplainEmptyValues(CommandResult command) =>
        from given in command.Children
        where given.Tokens.Any(token => token.Value == "")
        let name = given is OptionResult option ? option.Option.Name : Show(((ArgumentResult)given).Argument)
        select $"{name} is empty; give it a value, and if that comes from a variable, check that the variable is set";

    private static bool IsOption(string word) =>
        word.Length > 1 && HiddenCharacters.StartsWithDash(word) && !double.TryParse(word, out _) && word != "--";

    private static string ExplainOption(string word, ParseResult parsed)
    {
        var command = parsed.CommandResult.Command;
        var root = parsed.RootCommandResult.Command;
        var name = word.Split('=')[0];
        var place = NameOf(parsed.CommandResult);
        var own = Names(command).Concat(Names(root)).ToList();
        if (own.Contains(name))
        {
            return $"{name} must come after the command: {place} ... {name}";
        }

        var start = $"{place} has no option {name}";
        if (name is "--step" or "--at-step" && command.Arguments.Contains(Arguments.Checkpoint))
        {
            return $"{start}; add the step to the trial's name, as in SWEEP/0@200";
        }

        var nearest =
            _meant.TryGetValue(name, out var meant) && own.Contains(meant)
                ? meant
                : NearestKey.Find(name, own.Where(option => option.StartsWith("--", StringComparison.Ordinal)));
        if (nearest is not null)
        {
            return $"{start}; did you mean {nearest}?";
        }

        var next = parsed.Tokens.SkipWhile(token => token.Value != word).Skip(1).FirstOrDefault()?.Value;
        var value = word.Contains('=', StringComparison.Ordinal) ? word[(name.Length + 1)..] : next;
        if (ExplainField(name, value, command) is { } advice)
        {
            return $"{start}; {advice}";
        }

        var others = root
            .Subcommands.Where(other => !other.Hidden && Names(other).Contains(name))
            .Select(other => $"'divco {other.Name}'")
            .ToList();
        if (others.Count is > 0 and <= MostCommands)
        {
            return $"{start}, but {string.Join(" and ", others)} {CountText.Verb(others.Count, "has", "have")} it";
        }

        var options = Names(command).Where(option => option.StartsWith("--", StringComparison.Ordinal)).ToList();
        return options.Count > 0 ? $"{start}; it has {string.Join(", ", options)}" : start;
    }

    /// <summary>
    /// If an unknown option is the name of a field, returns how to set this field in the sweep file. Null if there is no such field, or if the command
    /// takes no sweep file.
    /// </summary>
    private static string? ExplainField(string name, string? value, Command command)
    {
        var plain = name.TrimStart('-').Replace('-', '_').ToLowerInvariant();
        if (!command.Arguments.Any(_sweepFiles.Contains) || plain.Length < 2)
        {
            return null;
        }

        var found = FieldCommands.Find(plain);
        var exact = found.FirstOrDefault(one => one.Path == plain);
        var field = (exact ?? SweepFields.FindByOtherName(plain))?.Path ?? (found is [var only] ? only.Path : null);
        if (field is null)
        {
            return found.Count > 0 ? $"set it in the sweep file; 'divco explain {plain}' lists its fields" : null;
        }

        var keys = field.Split('.');
        var isValue = value is { Length: > 0 } && !IsOption(value) && !Path.Exists(value);
        var text = $"{keys[^1]}: {(isValue ? value : "...")}";
        foreach (var group in Enumerable.Reverse(keys[..^1]))
        {
            text = $"{group}: {{{text}}}";
        }

        var option = command.Options.Any(one => one.Name == Arguments.Set.Name)
            ? $", or add --set {field}={(isValue ? value : "...")}"
            : "";
        return $"set {field} in the sweep file: {text}{option}";
    }

    private static string ExplainWord(string word, List<string> given, CommandResult command)
    {
        if (
            word.Split('=') is [{ Length: > 0 } name, var value]
            && ExplainField(name, value, command.Command) is { } advice
        )
        {
            return $"{NameOf(command)} doesn't take '{word}'; {advice}";
        }

        var whole = string.Join(' ', [.. given, word]);
        if (Path.Exists(whole))
        {
            return $"put quotes around a path with spaces: '{whole}'";
        }

        var usage = string.Join(' ', [NameOf(command), .. command.Command.Arguments.Select(Show)]);
        return $"unexpected argument '{word}'; usage: {usage}";
    }

    /// <summary>Returns a clearer message for an error of the parser. Null for unexpected arguments, because <see cref="ExplainWord"/> explains them.</summary>
    private static string? ExplainMissing(ParseError error, CommandResult command)
    {
        if (error.Message.StartsWith("Unrecognized command or argument", StringComparison.Ordinal))
        {
            return null;
        }

        if (!error.Message.StartsWith("Required argument", StringComparison.Ordinal))
        {
            return error.Message;
        }

        var option = error.SymbolResult as OptionResult ?? error.SymbolResult?.Parent as OptionResult;
        return option is not null
            ? $"{option.Option.Name} needs a value: {option.Option.Name} <{option.Option.HelpName ?? "value"}>"
            : $"{string.Join(' ', command.Command.Arguments.Where(one => one.Arity.MinimumNumberOfValues > 0).Select(Show))} is missing; usage: {string.Join(' ', [NameOf(command), .. command.Command.Arguments.Select(Show)])}";
    }

    private static IEnumerable<string> Names(Command command) =>
        command
            .Options.Where(option => !option.Hidden && option is not (HelpOption or VersionOption))
            .SelectMany(option => option.Aliases.Prepend(option.Name));

    private static string NameOf(CommandResult command) => string.Join(' ', command.Path());

    private static string Show(Argument argument) =>
        argument.Arity.MinimumNumberOfValues > 0
            ? $"<{argument.HelpName ?? argument.Name}>"
            : $"[{argument.HelpName ?? argument.Name}]";
}
