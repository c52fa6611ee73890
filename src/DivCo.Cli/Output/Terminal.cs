using DivCo.Protocol;
using Spectre.Console;
using Spectre.Console.Rendering;

namespace DivCo.Cli.Output;

/// <summary>The output of a command. Results go to standard output, everything else to standard error.</summary>
internal sealed class Terminal(TextWriter output, TextWriter error, bool live)
{
    private const int RedirectedWidth = 1000; // wide enough that tables in a file are never cut
    private const string Prefix = "divco: ";
    private const string EraseBelow = "\e[J";

    private readonly List<string> _errors = [];

    /// <summary>Held while the table or a line above it is drawn. Spectre's own locks can deadlock when two threads write.</summary>
    private readonly Lock _drawing = new();

    /// <summary>The console of the refreshing table that is on the screen. Null if no table is shown.</summary>
    private IAnsiConsole? _table;

    public TextWriter Out { get; } = output;

    public TextWriter Error { get; } = error;

    public OutputFormat Format { get; set; }

    /// <summary>The format of everything but results. In JSON, each <see cref="Message"/> is a line on standard error.</summary>
    public OutputFormat MessageFormat { get; set; }

    public bool Json => Format == OutputFormat.Json;

    /// <summary>True at an interactive terminal, where a table can refresh.</summary>
    public bool IsInteractive => live && !Json && MessageFormat == OutputFormat.Text;

    /// <summary>True if a result was written as JSON.</summary>
    public bool HasResult { get; set; }

    /// <summary>All errors so far, one per line.</summary>
    public IReadOnlyList<string> ErrorMessages => _errors;

    /// <summary>Writes a line that belongs to the command's output, unless that is JSON.</summary>
    public void WriteInfo(string line) => WriteInfo(line, MessageKind.Remark);

    /// <inheritdoc cref="WriteInfo(string)"/>
    public void WriteInfo(string line, MessageKind kind)
    {
        if (MessageFormat == OutputFormat.Json)
        {
            Write(new Message(kind, line));
        }
        else if (!WriteAboveTable(line))
        {
            (Json ? Error : Out).WriteLine(line);
        }
    }

    /// <summary>Writes a remark that isn't part of the command's result.</summary>
    public void WriteRemark(string line) => Write(new Message(MessageKind.Remark, line));

    public void WriteError(string line) => Write(new Message(MessageKind.Error, line));

    /// <summary>Writes a message to standard error.</summary>
    public void Write(Message message)
    {
        var line = $"{message}";
        if (message.Kind == MessageKind.Error)
        {
            line = HiddenCharacters.Reveal(line);
            _errors.Add(line);
            line = message.File is null ? Prefix + line : line;
        }

        if (MessageFormat == OutputFormat.Json)
        {
            Error.WriteLine(JsonOutput.Format(message));
        }
        else if (System.Console.IsErrorRedirected || !WriteAboveTable(line))
        {
            Error.WriteLine(line);
        }
    }

    /// <summary>Shows the progress of reading images until the result is disposed: in one line at a terminal, otherwise in a line every 10 s.</summary>
    public ReadingScope ShowReading(CancellationToken cancel)
    {
        return live && !System.Console.IsErrorRedirected && MessageFormat == OutputFormat.Text
            ? new(text => Error.Write($"\r{text}{EraseBelow}"), TimeSpan.FromSeconds(0.25), cancel)
            : new(WriteLine, TimeSpan.FromSeconds(10), cancel);

        void WriteLine(string text)
        {
            if (!string.IsNullOrWhiteSpace(text))
            {
                WriteRemark(text);
            }
        }
    }

    /// <summary>
    /// Shows a table that refreshes in place. While the table is shown, write all other lines with this class, which puts them above the table. Lines
    /// that are written directly to the streams would be erased by the next refresh.
    /// </summary>
    /// <param name="first">The first content of the table.</param>
    /// <param name="show">
    /// Function that updates the table. Its arguments are the console and a method that replaces the content. When the function returns, the table
    /// ends.
    /// </param>
    public Task ShowTableAsync(IRenderable first, Func<IAnsiConsole, Action<IRenderable>, Task> show)
    {
        var console = CreateConsole();
        return console
            .Live(first)
            .AutoClear(true)
            .StartAsync(async display =>
            {
                SetTable(console);
                try
                {
                    await show(console, Draw);
                }
                finally
                {
                    SetTable(null);
                }

                void Draw(IRenderable table)
                {
                    lock (_drawing)
                    {
                        display.UpdateTarget(table);
                    }
                }
            });
    }

    private void SetTable(IAnsiConsole? console)
    {
        lock (_drawing)
        {
            _table = console;
        }
    }

    /// <summary>Writes a line above the refreshing table. Returns false if no table is shown.</summary>
    private bool WriteAboveTable(string line)
    {
        lock (_drawing)
        {
            if (_table is not { } console)
            {
                return false;
            }

            // Before Spectre writes the line, it moves the cursor to the table's first row. Afterwards, it draws the table again below the
            // line. Erase the old table in between.
            var isAnsi = console.Profile.Capabilities.Ansi;
            console.Write(isAnsi ? new ControlCode($"{EraseBelow}{line}\n") : new Text($"{line}\n"));
            return true;
        }
    }

    public IAnsiConsole CreateConsole()
    {
        var console = AnsiConsole.Create(
            new AnsiConsoleSettings
            {
                Out = new AnsiConsoleOutput(Out),
                Ansi = IsInteractive ? AnsiSupport.Detect : AnsiSupport.No,
                Interactive = InteractionSupport.No,
            }
        );
        if (!live)
        {
            console.Profile.Width = RedirectedWidth;
        }

        return console;
    }

    /// <summary>Formats a number with four significant digits.</summary>
    public static string FormatNumber(double? number) => number is { } value ? (value + 0.0).ToString("G4") : "-"; // adding 0 turns -0 into 0
}
