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
            double.NaN => "NaN",
            double.PositiveInfinity => "∞",
            double.NegativeInfinity => "−∞",
            { } number => ValueDigits.Format(number, digits).Replace('-', '−'),
        };

    /// <summary>Formats a value of a sweep's goal. Image distances only get two decimals, because further digits are random.</summary>
    public static string Metric(double? value, SweepSpec spec, int digits = ValueDigits.Usual) =>
        value is { } number && double.IsFinite(number) && IsRankedByDistance(spec)
            ? ImageDistanceText.Format(number).Replace('-', '−')
            : Number(value, digits);

    /// <summary>Returns the heading for the values of a sweep's goal. Empty for a damaged sweep.</summary>
    public static string Goal(SweepSpec spec) =>
        TrainingWay.Of(spec).NameColumn(spec.Goal.FirstOrDefault()?.Name ?? "");

    public static bool IsRankedByDistance(SweepSpec spec) =>
        spec.Goal is [var goal, ..] && TrainingWay.Of(spec).IsImageDistance(goal.Name);

    public static string Setting(Value? value) =>
        value?.KindCase switch
        {
            Value.KindOneofCase.NumberValue => ValueDigits.FormatSetting(value.NumberValue).Replace('-', '−'),
            null or Value.KindOneofCase.None => "–",
            _ when ArgumentValue.Show(value).Split(' ', 2) is [ArgumentValue.TupleTag, var items]
                    && !value.HasStringValue => $"({items[1..^1]})",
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

    /// <summary>Returns how long a trial has had devices, without its waits and pauses. Null if it hasn't started, or if its record was lost.</summary>
    public static TimeSpan? FindRunTime(Trial trial) =>
        trial is { StartedAt: not null, TimeSpent: { } time }
            ? TimeSpan.FromSeconds(time.Preparing + time.Training + time.Repeating + time.Blocked)
            : null;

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

    /// <summary>Returns the text beside a trial's state in tables: whether the trial is the baseline, deleted or inexact, and <see cref="Why"/>.</summary>
    public static string Note(Trial trial) =>
        string.Join(
            "; ",
            new[]
            {
                trial.IsBaseline ? "baseline" : "",
                trial.Deleted ? "deleted" : "",
                trial.Inexact ? "inexact" : "",
                Reasons.WithoutDevice(States.Headline(Why(trial))),
            }.Where(part => part.Length > 0)
        );

    /// <summary>Returns why a trial waits, was paused or stopped, failed, collapsed or has NaNs. Empty if none of this happened.</summary>
    public static string Why(Trial trial)
    {
        if (trial.Waiting != "")
        {
            return trial.Waiting;
        }

        if (trial.State is not (State.Paused or State.Stopped or State.CutShort or State.Interrupted or State.Failed))
        {
            return trial.Collapse is { } collapse
                ? CollapseText.Describe(collapse.Step, collapse.Reason)
                : DescribeNaNs(trial);
        }

        return trial.Reason;
    }

    /// <summary>Returns whether something is wrong with a trial. That includes waiting because the disk is full, but not waiting for devices.</summary>
    public static bool HasProblem(Trial trial) => trial.HasProblem || FindFailure(trial) != "";

    /// <summary>Returns a word for what has gone wrong in a trial's training, such as "diverged". Empty if nothing has.</summary>
    public static string FindFailure(Trial trial) =>
        trial switch
        {
            { Diverged: true } => "diverged",
            { State: State.Failed } => "failed",
            { Collapse: not null } => "collapsed",
            _ => trial.HasNotFiniteStep || ListNaNs(trial).Any() ? "NaN" : "",
        };

    /// <summary>Returns the words beside a trial's name in legends and cards. Empty for an ordinary trial that has succeeded.</summary>
    public static IEnumerable<string> ListTags(Trial trial)
    {
        string[] tags =
        [
            trial.IsBaseline ? "baseline" : "",
            trial.State == State.Succeeded ? "" : trial.State.Describe(),
            FindFailure(trial),
            trial.Deleted ? "deleted" : "",
            trial.Inexact ? "inexact" : "",
        ];
        return tags.Where(tag => tag != "").Distinct();
    }

    /// <summary>Returns the step of a trial's best measurement. Null if the trial counts with its end, or has no value.</summary>
    public static int? FindBestStep(Trial trial) => trial.HasBestStep ? trial.BestStep : null;

    /// <summary>Returns the step that a trial's value belongs to. Null if nothing was measured yet.</summary>
    public static int? FindValueStep(Trial trial) => trial.HasResultStep ? trial.ResultStep : null;

    /// <summary>Returns the words that follow a trial's value, such as " at step 500". Empty if nothing was measured yet.</summary>
    public static string AtStep(Trial trial) => trial.HasResultStep ? $" at step {trial.ResultStep}" : "";

    /// <summary>Returns 1 if higher values of a goal are worse, and otherwise -1.</summary>
    public static int FindWorseSide(Metric goal) => goal.Direction == SweepSpecRules.Minimize ? 1 : -1;

    public static int Index(Trial trial) => TrialId.Parse(trial.Id).Index;

    public static string Address(Sweep sweep) => $"sweeps/{sweep.Id}";

    public static string Address(Trial trial) => $"sweeps/{trial.Id}";

    /// <summary>Returns a text that differs between a sweep and a later one with the same id. More steps don't change it, but another goal does.</summary>
    public static string Identify(Sweep sweep) =>
        $"{sweep.Id} {FindStart(sweep)?.ToDateTimeOffset():O} {sweep.Spec.Goal.FirstOrDefault()}";

    /// <summary>Returns when a sweep was first submitted.</summary>
    public static Timestamp? FindStart(Sweep sweep) => sweep.Status.FirstSubmittedAt ?? sweep.Status.SubmittedAt;

    /// <summary>Returns the address of the best trial's thumbnail. It changes with the trial's value, so that open pages load the new picture.</summary>
    public static string BestPicture(SweepStatus status) =>
        $"sweeps/{status.Best}/samples/best/thumbnail?of={status.BestValue:R}-{status.SubmittedAt?.Seconds}";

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

    /// <summary>Returns whether a sweep has settings left to try, beyond those that it plans to.</summary>
    public static bool CanAddTrials(Sweep sweep) =>
        sweep.Spec.Parameters.Count > 0
        && sweep.Spec.Limits.MaxTrials
            < Math.Min(SweepLimits.MaxTrials, new SearchSpace(sweep.Spec.Parameters).Combinations);

    private static string DescribeNaNs(Trial trial)
    {
        if (ListNaNs(trial).Order(StringComparer.Ordinal).FirstOrDefault() is { } name)
        {
            return $"{name} is {Number(trial.Metrics[name])}";
        }

        return trial.HasNotFiniteStep ? $"the goal was NaN or infinite at step {trial.NotFiniteStep}" : "";
    }

    private static IEnumerable<string> ListNaNs(Trial trial) =>
        trial.Metrics.Where(metric => !double.IsFinite(metric.Value)).Select(metric => metric.Key);
}
