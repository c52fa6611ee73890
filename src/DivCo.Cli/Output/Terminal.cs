using DivCo.Formats;
using Spectre.Console;
using Spectre.Console.Rendering;

namespace DivCo.Cli.Output;

/// <summary>
/// The output of a command. Results go to standard output, everything else to standard error. This class escapes control characters in all
/// of it, so callers pass users' text as it is.
/// </summary>
internal sealed class Terminal(TextWriter output, TextWriter error, bool live)
{
    private const int RedirectedWidth = 1000; // wide enough that tables in a file are never cut
    private const string Prefix = "divco: ";
    private const string EraseBelow = "\e[J";

    private static readonly TimeSpan _redrawInterval = TimeSpan.FromSeconds(0.25);

    private readonly List<string> _errors = [];

    /// <summary>Held while the table or a line above it is drawn. Spectre's own locks can deadlock when two threads write.</summary>
    private readonly Lock _drawing = new();

    /// <summary>The console of the refreshing table that is on the screen. Null if no table is shown.</summary>
    private IAnsiConsole? _table;

    /// <summary>Null until a command first reports progress.</summary>
    private ProgressClock? _progress;

    private long? _progressDrawnAt;
    private bool _isProgressDrawn;

    public TextWriter Out => new EscapingWriter(AfterProgress(output));

    public TextWriter Error => new EscapingWriter(AfterProgress(error));

    public TimeProvider Time { get; init; } = TimeProvider.System;

    public OutputFormat Format { get; set; }

    /// <summary>The format of everything but results. In JSON, each <see cref="Message"/> is a line on standard error.</summary>
    public OutputFormat MessageFormat { get; set; }

    public bool Json => Format == OutputFormat.Json;

    /// <summary>True at an interactive terminal, where a table can refresh.</summary>
    public bool IsInteractive => live && !Json && MessageFormat == OutputFormat.Text;

    /// <summary>The screen of the program that reads this command's JSON. Null if nobody watches it.</summary>
    public CallerScreen? Screen { get; set; }

    /// <summary>True if a person sees the output, and no log keeps it.</summary>
    public bool IsWatched => IsInteractive || Screen is not null;

    /// <summary>True to leave out details. Commands that train or follow a sweep do that, unless they get <c>--verbose</c>.</summary>
    public bool IsBrief { get; set; }

    /// <summary>True if a result was written as JSON.</summary>
    public bool HasResult { get; set; }

    /// <summary>All errors so far, one per line.</summary>
    public IReadOnlyList<string> ErrorMessages => _errors;

    /// <summary>Writes a line that belongs to the command's output, unless that is JSON.</summary>
    public void WriteInfo(string line) => WriteInfo(line, MessageKind.Notice);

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

    /// <summary>Like <see cref="WriteInfo(string)"/>, unless <see cref="IsBrief"/>. Never use it for a sign of a wrong result or of lost work.</summary>
    public void WriteDetail(string line)
    {
        if (!IsBrief)
        {
            WriteInfo(line);
        }
    }

    /// <summary>Writes a notice that isn't part of the command's result.</summary>
    public void WriteNotice(string line) => Write(new Message(MessageKind.Notice, line));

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

    /// <summary>Shows the progress of reading images and of transfers until the result is disposed.</summary>
    public ReadingScope ShowReading(CancellationToken cancel) => new(ShowProgress, TimeSpan.Zero, cancel);

    /// <summary>Shows the share of an activity that is done, from 0 to 1.</summary>
    public void ShowProgress(string activity, double share) => ShowProgress($"{activity}: {(int)(share * 100)} %");

    /// <summary>Shows progress: at a terminal in one line that the next output erases, otherwise by <see cref="ProgressClock"/>.</summary>
    /// <param name="text">Empty to erase the line.</param>
    public void ShowProgress(string text)
    {
        lock (_drawing)
        {
            if (string.IsNullOrWhiteSpace(text))
            {
                EraseProgress();
            }
            else if (live && !System.Console.IsErrorRedirected && MessageFormat == OutputFormat.Text)
            {
                DrawProgress(text);
            }
            else
            {
                _progress ??= new ProgressClock(Time, startsDue: false);
                if (_progress.TryTake(text))
                {
                    WriteNotice(text);
                }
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

    private void DrawProgress(string text)
    {
        _progressDrawnAt ??= Time.GetTimestamp();
        if (Time.GetElapsedTime(_progressDrawnAt.Value) >= _redrawInterval)
        {
            error.Write($"\r{HiddenCharacters.EscapeInLine(text)}{EraseBelow}");
            _progressDrawnAt = Time.GetTimestamp();
            _isProgressDrawn = true;
        }
    }

    private void EraseProgress()
    {
        if (_isProgressDrawn)
        {
            error.Write($"\r{EraseBelow}");
            _isProgressDrawn = false;
        }
    }

    /// <summary>Returns a stream whose next text doesn't run into a line of progress.</summary>
    private TextWriter AfterProgress(TextWriter stream)
    {
        lock (_drawing)
        {
            EraseProgress();
            return stream;
        }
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
            console.Write(
                isAnsi ? new ControlCode($"{EraseBelow}{HiddenCharacters.Escape(line)}\n") : CreateText($"{line}\n")
            );
            return true;
        }
    }

    public IAnsiConsole CreateConsole()
    {
        var console = AnsiConsole.Create(
            new AnsiConsoleSettings
            {
                Out = new AnsiConsoleOutput(AfterProgress(output)),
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

    /// <summary>Returns text for a console of <see cref="CreateConsole"/>, which passes on all characters.</summary>
    public static Text CreateText(string text) => new(HiddenCharacters.Escape(text));

    /// <summary>Formats a number with four significant digits.</summary>
    public static string FormatNumber(double? number, int digits = Formats.ValueDigits.Usual) =>
        number is { } value ? Formats.ValueDigits.Format(value, digits) : "-";
}
