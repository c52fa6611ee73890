using System.CommandLine;
using System.CommandLine.Help;
using System.CommandLine.Invocation;
using DivCo.Formats;

namespace DivCo.Cli;

/// <summary>The help text of <c>divco</c> itself, with commands in groups. Also suggests a command for an unknown word.</summary>
internal static class RootHelp
{
    public static readonly IReadOnlyList<(string Title, string[] Commands)> Groups =
    [
        ("Start here", ["init", "run", "validate", "generate"]),
        ("Monitor and control sweeps", ["list", "get", "watch", "board", "stop", "resume", "extend", "delete"]),
        ("Understand results", ["why", "history", "logs", "compare", "evaluate"]),
        ("Export results", ["download", "export", "checkpoints"]),
        ("Write sweep files", ["explain", "schema"]),
        ("Servers", ["serve", "submit", "devices", "cordon", "token", "certs"]),
        ("This machine", ["install-torch", "verify", "cache", "completion"]),
    ];

    /// <summary>Maps words that users might type to the commands that they probably mean.</summary>
    private static readonly Dictionary<string, string> _meant = new()
    {
        ["train"] = "run",
        ["start"] = "run",
        ["fit"] = "run",
        ["launch"] = "run",
        ["new"] = "init",
        ["create"] = "init",
        ["check"] = "validate",
        ["lint"] = "validate",
        ["sample"] = "generate",
        ["infer"] = "generate",
        ["predict"] = "generate",
        ["translate"] = "generate",
        ["status"] = "list",
        ["ls"] = "list",
        ["ps"] = "list",
        ["sweeps"] = "list",
        ["show"] = "get",
        ["describe"] = "get",
        ["info"] = "get",
        ["results"] = "get",
        ["ui"] = "board",
        ["web"] = "board",
        ["dashboard"] = "board",
        ["open"] = "board",
        ["pause"] = "stop",
        ["kill"] = "stop",
        ["cancel"] = "stop",
        ["continue"] = "resume",
        ["rm"] = "delete",
        ["remove"] = "delete",
        ["log"] = "logs",
        ["metrics"] = "history",
        ["eval"] = "evaluate",
        ["fid"] = "evaluate",
        ["convert"] = "export",
        ["save"] = "export",
        ["server"] = "serve",
        ["gpus"] = "devices",
        ["gpu"] = "devices",
        ["drain"] = "cordon",
        ["uncordon"] = "cordon",
        ["test"] = "verify",
        ["fields"] = "explain",
        ["docs"] = "explain",
    };

    /// <summary>Makes the help of the root command show its commands in groups.</summary>
    public static void UseGroups(RootCommand root)
    {
        var option = root.Options.OfType<HelpOption>().Single();
        option.Action = new GroupedHelp(root, (HelpAction)option.Action!);
    }

    public static void Write(RootCommand root, TextWriter output) =>
        ((GroupedHelp)root.Options.OfType<HelpOption>().Single().Action!).Write(output);

    /// <summary>Returns the command that the user probably meant. Null if no command is similar.</summary>
    public static string? Suggest(string word, RootCommand root) =>
        _meant.GetValueOrDefault(word.ToLowerInvariant())
        ?? NearestKey.Find(word, root.Subcommands.Where(command => !command.Hidden).Select(command => command.Name));

    /// <summary>Sorts the commands in the standard help text into groups. In that text, a long description continues on the next lines.</summary>
    internal static string FormatGroups(string help)
    {
        const string Commands = "Commands:\n";
        var sections = help.TrimEnd('\n').Split("\n\n").ToList();
        var listed = sections.Find(section => section.StartsWith(Commands, StringComparison.Ordinal))!;
        var options = sections.Find(section => section.StartsWith("Options:", StringComparison.Ordinal))!;
        var commands = new Dictionary<string, string>();
        var name = "";
        foreach (var line in listed[Commands.Length..].Split('\n'))
        {
            var isNew = line.Length > 2 && line[2] != ' ';
            name = isNew ? line.Split(' ', StringSplitOptions.RemoveEmptyEntries)[0] : name;
            commands[name] = isNew ? line : $"{commands[name]}\n{line}";
        }

        var groups = Groups.Select(group =>
            $"{group.Title}:\n{string.Join('\n', group.Commands.Select(command => commands[command]))}"
        );
        return string.Join(
                "\n\n",
                [.. sections.Where(section => section != listed && section != options), .. groups, options]
            ) + "\n";
    }
}

/// <summary>Help action that groups the commands of the root command. All other commands keep their standard help.</summary>
internal sealed class GroupedHelp(RootCommand root, HelpAction usual) : SynchronousCommandLineAction
{
    public override int Invoke(ParseResult parseResult)
    {
        if (parseResult.CommandResult.Command != root)
        {
            return usual.Invoke(parseResult);
        }

        Write(parseResult.InvocationConfiguration.Output);
        return 0;
    }

    public void Write(TextWriter output)
    {
        var text = new StringWriter();
        var parsed = root.Parse([]);
        parsed.InvocationConfiguration.Output = text;
        usual.Invoke(parsed);
        output.Write(RootHelp.FormatGroups($"{text}".ReplaceLineEndings("\n")));
    }
}
