using Spectre.Console;
using Spectre.Console.Rendering;

namespace DivCo.Cli.Output;

/// <summary>The terminal or the notebook in which a person watches the Python package. <c>divco/_client/screens.py</c> draws on it.</summary>
/// <param name="Width">In characters.</param>
/// <param name="Height">In lines.</param>
internal sealed record CallerScreen(bool IsNotebook, int Width, int Height)
{
    public const string Variable = "DIVCO_CALLER_SCREEN";

    /// <summary>Parses a text such as "terminal 80 24". Null for any other text, which means that nobody watches.</summary>
    public static CallerScreen? Parse(string? text) =>
        text?.Split(' ') is [("terminal" or "notebook") and var kind, var columns, var lines]
        && int.TryParse(columns, out var width)
        && int.TryParse(lines, out var height)
        && Math.Min(width, height) > 0
            ? new(kind == "notebook", width, height)
            : null;

    /// <summary>Returns the lines of a table. For a terminal, they have colours.</summary>
    public string Render(IRenderable table)
    {
        using var text = new StringWriter();
        var settings = new AnsiConsoleSettings
        {
            Out = new AnsiConsoleOutput(text),
            Ansi = IsNotebook ? AnsiSupport.No : AnsiSupport.Yes,
            Interactive = InteractionSupport.No,
            Enrichment = new() { UseDefaultEnrichers = false },
        };
        var console = AnsiConsole.Create(settings);
        console.Profile.Width = Width;
        console.Profile.Capabilities.Unicode = true;
        console.Write(table);
        return text.ToString().TrimEnd();
    }
}
