using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Output;

/// <summary>Formats states, parameters, times and paths for the terminal.</summary>
internal static class Display
{
    /// <summary>Follows the settings of a baseline.</summary>
    public const string BaselineMark = " (baseline)";

    /// <summary>Formats a line of a log: time, server, level and text.</summary>
    public static string Format(LogLine line) =>
        $"{line.At.ToDateTimeOffset():yyyy-MM-ddTHH:mm:ss.fffZ} {line.Server} {line.Level}: {line.Text}{(line.TraceId.Length > 0 ? $" trace={line.TraceId}" : "")}";

    /// <summary>Formats the state of a sweep or trial, such as "photos/0 failed: out of memory".</summary>
    public static string FormatState(string id, State state, string reason) =>
        $"{id} {state.Describe()}{(reason.Length > 0 ? $": {reason}" : "")}";

    public static string FormatState(Sweep sweep) => FormatState(sweep.Id, sweep.Status.State, sweep.Status.Reason);

    /// <summary>Formats the state of a sweep for a user who asks for it. Right after a change, a short wait would only be noise.</summary>
    public static string FormatShownState(Sweep sweep) =>
        FormatState(sweep.Id, sweep.Status.GetShownState(), sweep.Status.GetShownReason());

    public static string Format(Value value) =>
        value.KindCase switch
        {
            Value.KindOneofCase.NumberValue => ValueDigits.FormatSetting(value.NumberValue),
            Value.KindOneofCase.None => "-",
            _ => ArgumentValue.Show(value),
        };

    public static string FormatParameters(Trial trial) =>
        FormatParameters(trial.Parameters) + (trial.HasBaselineSettings() ? BaselineMark : "");

    /// <remarks>A stored sweep.json may lack the trial's field.</remarks>
    public static bool HasBaselineSettings(this Trial trial) =>
        Baseline.Matches(new() { Fields = { trial.Parameters } });

    public static string FormatParameters(IDictionary<string, Value> parameters) =>
        string.Join(
            " ",
            parameters
                .OrderBy(drawn => drawn.Key, StringComparer.Ordinal)
                .Select(drawn => $"{ArgumentValue.ShortenPath(drawn.Key, parameters.Keys)}={Format(drawn.Value)}")
        );

    /// <summary>Estimates how long a trial still has to train, from its current speed. Null if it isn't training, or if its speed isn't known.</summary>
    public static TimeSpan? EstimateTimeLeft(Trial trial, SweepSpec? spec)
    {
        var batch = trial.Parameters.TryGetValue("batch_size", out var drawn)
            ? drawn.NumberValue
            : spec?.Trial?.BatchSize ?? 0;
        var seconds = (trial.Steps - trial.Step) * batch / (trial.Metric(MetricNames.SamplesPerS) ?? 0);
        return trial.State == State.Running && batch > 0 && seconds is >= 0 and < 1e8
            ? TimeSpan.FromSeconds(seconds)
            : null;
    }

    public static string Format(TimeSpan? time) =>
        time switch
        {
            null => "-",
            { TotalHours: >= 1 } left => $"{(int)left.TotalHours}:{left.Minutes:00}:{left.Seconds:00}",
            { } left => $"{left.Minutes}:{left.Seconds:00}",
        };

    /// <summary>Name of the program, for commands that the user can copy: <c>divco</c> if its folder is in PATH, otherwise its path.</summary>
    public static string Program
    {
        get
        {
            var here = Environment.ProcessPath ?? "";
            var folders = (Environment.GetEnvironmentVariable("PATH") ?? "").Split(System.IO.Path.PathSeparator);
            if (System.IO.Path.GetFileName(here) != "divco" || folders.Contains(System.IO.Path.GetDirectoryName(here)))
            {
                return "divco";
            }

            var path = FormatPath(here);
            return ShellText.Quote(path.Contains('/', StringComparison.Ordinal) ? path : $"./{path}");
        }
    }

    /// <summary>Returns false if the paths in a sweep's status only make sense on its servers.</summary>
    public static bool IsOnThisMachine(this Sweep sweep) =>
        sweep.Status.Results == "" || Directory.Exists(sweep.Status.Results);

    public static string AdviseDownload(Sweep sweep) =>
        $"to get its checkpoints and pictures: {Program} download {sweep.Id}";

    /// <summary>Returns the relative path from the current folder if it's shorter. Otherwise, returns the path unchanged.</summary>
    public static string FormatPath(string path)
    {
        var relative = System.IO.Path.IsPathRooted(path)
            ? System.IO.Path.GetRelativePath(Environment.CurrentDirectory, path)
            : path;
        return relative.Length < path.Length ? relative : path;
    }

    public static string FormatPicture(Trial trial) => FormatPath(trial.GetPicture());

    /// <summary>Returns a path for a command that the user can copy.</summary>
    public static string QuotePath(string path) => ShellText.Quote(FormatPath(path));
}
