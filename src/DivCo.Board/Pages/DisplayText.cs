using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Board.Pages;

/// <summary>Formats numbers, times, states and addresses for the pages.</summary>
internal static class DisplayText
{
    /// <summary>Counting the different trials of a larger search would slow down every update of a page.</summary>
    private const int MostCountedCombinations = 1000;

    /// <summary>Formats a number with the digits that the terminal shows.</summary>
    public static string Number(double? value, int digits = ValueDigits.Usual) =>
        value switch
        {
            null => "–",
            { } number when !double.IsFinite(number) => "not finite",
            { } number => ValueDigits.Format(number, digits).Replace('-', '−'),
        };

    /// <summary>Formats a value of a sweep's goal. Image distances only get two decimals, because further digits are random.</summary>
    public static string Metric(double? value, SweepSpec spec, int digits = ValueDigits.Usual) =>
        value is { } number && double.IsFinite(number) && IsRankedByDistance(spec)
            ? MetricNames.FormatImageDistance(number).Replace('-', '−')
            : Number(value, digits);

    /// <summary>Returns the heading for the values of a sweep's goal. Empty for a damaged sweep.</summary>
    public static string Goal(SweepSpec spec) =>
        TrainingWay.Of(spec).NameColumn(spec.Goal.FirstOrDefault()?.Name ?? "");

    public static bool IsRankedByDistance(SweepSpec spec) =>
        spec.Goal is [var goal, ..] && TrainingWay.Of(spec).IsImageDistance(goal.Name);

    public static string Setting(Value? value) =>
        value?.KindCase switch
        {
            Value.KindOneofCase.NumberValue => Number(value.NumberValue),
            null or Value.KindOneofCase.None => "–",
            _ => ArgumentValue.Show(value),
        };

    /// <summary>Formats a count with thin spaces between thousands.</summary>
    public static string Count(long number) => number.ToString("N0").Replace(",", "\u202f", StringComparison.Ordinal);

    public static string Span(TimeSpan time) =>
        time switch
        {
            { TotalDays: >= 2 } => $"{time.TotalDays:0.0} d",
            { TotalHours: >= 1 } => $"{(int)time.TotalHours} h {time.Minutes} min",
            { TotalMinutes: >= 1 } => $"{time.Minutes} min {time.Seconds} s",
            _ => $"{Math.Max(0, time.Seconds)} s",
        };

    /// <summary>Returns who submitted a sweep, such as " by alice (vision)". Empty if that isn't known.</summary>
    public static string By(SweepStatus status)
    {
        var team = status.HasTeam ? $" ({status.Team})" : "";
        return status.HasSubmittedBy ? $" by {status.SubmittedBy}{team}" : "";
    }

    /// <summary>Describes where the time of a sweep or trial went, such as "5 min 2 s preparing · 1 h 3 min training · 2.10 device-hours".</summary>
    /// <param name="time">Null if the times are unknown, because records were lost.</param>
    public static string Time(TimeSpent? time)
    {
        if (time is null)
        {
            return "unknown, because records were lost";
        }

        (string Name, double Seconds)[] parts =
        [
            ("waiting for devices", time.Queued),
            ("preparing", time.Preparing),
            ("training", time.Training),
            ("repeating lost steps", time.Repeating),
            ("hung, or waiting for the disk or Redis", time.Blocked),
        ];
        var hours = (time.DeviceSeconds / 3600).ToString("0.00");
        return string.Join(
            " · ",
            parts
                .Where(part => part.Seconds >= 1)
                .Select(part => $"{Span(TimeSpan.FromSeconds(part.Seconds))} {part.Name}")
                .Append($"{hours}{(time.IsPartial ? "+" : "")} device-hours")
        );
    }

    public static string Ago(Timestamp? at, DateTimeOffset now) =>
        at is null
            ? ""
            : (now - at.ToDateTimeOffset()) switch
            {
                { TotalDays: >= 2 } time => $"{(int)time.TotalDays} days ago",
                { TotalHours: >= 1 } time => $"{(int)time.TotalHours} h ago",
                { TotalMinutes: >= 1 } time => $"{(int)time.TotalMinutes} min ago",
                _ => "just now",
            };

    /// <summary>Describes a setting or metric. Empty if there is no description.</summary>
    public static string Hint(string name, SweepSpec spec) =>
        TrialFields.All.FirstOrDefault(field => field.Path == name)?.Help
        ?? (TrainingWay.Of(spec).Defines(name) ? KnownMetrics.Describe(name) : "");

    /// <summary>Returns the text beside a trial's state in tables: whether the trial is inexact, and <see cref="Why"/>.</summary>
    public static string Note(Trial trial) =>
        string.Join(
            "; ",
            new[] { trial.Inexact ? "inexact" : "", Reasons.WithoutDevice(States.Headline(Why(trial))) }.Where(part =>
                part.Length > 0
            )
        );

    /// <summary>Returns why a trial waits, was paused or stopped, failed or collapsed. Empty if none of this happened.</summary>
    public static string Why(Trial trial)
    {
        if (trial.Waiting != "")
        {
            return trial.Waiting;
        }

        if (trial.State is not (State.Paused or State.Stopped or State.CutShort or State.Interrupted or State.Failed))
        {
            return trial.Collapse is { } collapse ? CollapseText.Describe(collapse.Step, collapse.Reason) : "";
        }

        return trial.Reason;
    }

    /// <summary>Returns whether something is wrong with a trial. That includes waiting because the disk is full, but not waiting for devices.</summary>
    public static bool HasProblem(Trial trial) =>
        trial.State == State.Failed || trial.Collapse is not null || trial.HasProblem;

    public static int Index(Trial trial) => TrialId.Parse(trial.Id).Index;

    public static string Address(Sweep sweep) => $"sweeps/{sweep.Id}";

    public static string Address(Trial trial) => $"sweeps/{trial.Id}";

    /// <summary>
    /// Returns the address of a trial's latest picture. The address contains the trial's latest result. So it changes with each result, and open
    /// pages load the new picture.
    /// </summary>
    public static string Picture(string trial, double? value, bool isSmall = true) =>
        $"sweeps/{trial}/samples/last{(isSmall ? "/thumbnail" : "")}?of={value?.ToString("R")}";

    /// <summary>Returns the address of the thumbnail that a trial's value belongs to.</summary>
    public static string CardPicture(Trial trial) =>
        FindStep(trial.Sample) is { } step
            ? $"sweeps/{trial.Id}/samples/{step}/thumbnail?of={trial.Value:R}"
            : Picture(trial.Id, trial.Value);

    /// <summary>Returns the step in a picture's name, such as 200 for step-000200.png. Null if the name has none.</summary>
    public static int? FindStep(string picture) =>
        int.TryParse(Path.GetFileNameWithoutExtension(picture).Split('-')[^1], out var step) ? step : null;

    /// <summary>Returns a sweep's data, its step or objective, and its search method. Leaves out what differs between its trials.</summary>
    public static IEnumerable<string> About(Sweep sweep)
    {
        var trial = sweep.Spec.Trial;
        var data = trial.Dataset?.Name switch
        {
            KnownDataset.ImageFolder => NameFile(trial.Dataset.Path),
            KnownDataset.Python => "Dataset in Python",
            var name => name ?? "",
        };
        var method = sweep.Spec.Parameters.Count > 0 ? $"{sweep.Spec.Method} search" : "";
        string[] words = [data, TrainingWay.Of(trial).NameMethod(trial), method];
        return words.Where(word => word.Length > 0);

        static string NameFile(string path) => Path.GetFileName(UploadName.Split(path).Name.TrimEnd('/'));
    }

    /// <summary>Returns the number of trials that a sweep will have at its end. A search over a few values ends before its limit.</summary>
    public static int CountPlanned(Sweep sweep)
    {
        var (spec, total) = (sweep.Spec, sweep.Status.Counts?.Total ?? 0);
        if (sweep.Status.State == State.Succeeded)
        {
            return total;
        }

        // The spec of a damaged sweep has no method, and a newer server may have one that this release doesn't know.
        var isKnown = SearchMethods.All.Any(method => method.Name == spec.Method);
        var isSmall = isKnown && new SearchSpace(spec.Parameters).Combinations <= MostCountedCombinations;
        return Math.Max(total, isSmall ? TrialCount.Maximum(spec) : spec.Limits?.MaxTrials ?? 0);
    }

    /// <summary>Returns the searched settings with the names that their user gave them, in the same order on all pages.</summary>
    public static IEnumerable<(string Name, string Path)> Searched(Sweep sweep) =>
        sweep
            .Spec.Parameters.Keys.Order(StringComparer.Ordinal)
            .Select(path => (ArgumentValue.ShortenPath(path, sweep.Spec.Parameters.Keys), path));

    /// <summary>
    /// Returns whether a sweep can get more trials. Only a grid search without a limit can't get more, because it already has all combinations.
    /// </summary>
    public static bool CanExtend(Sweep sweep) =>
        sweep.Spec.Method != SearchMethods.Grid || sweep.Spec.Limits.HasMaxTrials;
}
