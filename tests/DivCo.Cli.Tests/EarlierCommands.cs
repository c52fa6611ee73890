using System.CommandLine;
using System.Reflection;
using DivCo.Cli.Commands;
using DivCo.Cli.Output;

namespace DivCo.Cli.Tests;

/// <summary>
/// The commands of earlier calls in this process. Each call builds new commands from the same static options, and System.CommandLine walks
/// through all earlier parents of an option to add another. After a thousand calls, that takes longer than most commands do.
/// </summary>
internal static class EarlierCommands
{
    private const BindingFlags Hidden = BindingFlags.Instance | BindingFlags.NonPublic;

    private static readonly PropertyInfo _firstParent = typeof(Symbol).GetProperty("FirstParent", Hidden)!;

    private static readonly Symbol[] _options =
    [
        .. ListOptions(CommandTree.Build(new Invocation(new Terminal(TextWriter.Null, TextWriter.Null, live: false))))
            .Distinct(),
    ];

    /// <summary>Leaves each option only its first parent. It gets a new list, because another test may be walking through the old one.</summary>
    public static void Forget()
    {
        foreach (var option in _options)
        {
            object?[] arguments = [option.Parents.First(), null];
            var list = Activator.CreateInstance(_firstParent.PropertyType, Hidden, null, arguments, null);
            _firstParent.SetValue(option, list);
        }
    }

    private static IEnumerable<Symbol> ListOptions(Command command) =>
        [.. command.Options, .. command.Arguments, .. command.Subcommands.SelectMany(ListOptions)];
}
