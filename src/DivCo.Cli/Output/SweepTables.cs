using System.Runtime.CompilerServices;
using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps;
using DivCo.Sweeps.Settings;
using Spectre.Console;
using Spectre.Console.Rendering;
using Value = Google.Protobuf.WellKnownTypes.Value;

namespace DivCo.Cli.Output;

internal static class SweepTables
{
    /// <summary>A table may have thousands of rows, so its digits are only counted once.</summary>
    private static readonly ConditionalWeakTable<SweepStatus, StrongBox<int>> _digits = [];

    /// <summary>Number of lines on the screen that aren't table rows: two above the table, its heading, and the shell prompt.</summary>
    private const int LinesAround = 8;

    /// <summary>Number of lines that a summary needs besides its rows, its paths and the description of its metric.</summary>
    private const int LinesAroundSummary = 7;

    private const int UsualHeight = 24;

    /// <summary>A loop may log hundreds of values, and no screen has room for more than these.</summary>
    private const int MostLiveMetrics = 24;

    /// <summary>Number of lines that a further part of a table needs besides its rows.</summary>
    private const int LinesAroundPart = 4;

    /// <summary>Width of the last table without a terminal.</summary>
    private const int LogWidth = 120;

    /// <summary>Returns the live view of a sweep: its progress, and as many trials as fit on the screen, running ones first.</summary>
    public static IRenderable RenderProgress(Sweep sweep, int width, int height)
    {
        var chosen = ChooseMetrics(sweep, MetricNames.LossG, MetricNames.LossD).Take(MostLiveMetrics);
        string[] metrics = [.. chosen, MetricNames.SamplesPerS];
        var best = ComparedMetric(sweep);
        Column<Trial>[] columns =
        [
            new("trial", 0, trial => Index(trial)),
            new("state", 1, StateOf),
            new("epoch", 3, trial => FormatEpoch(trial, sweep.Spec)),
            new("step", 2, trial => $"{trial.Step}/{trial.Steps}"),
            .. CreateSkipColumns(sweep),
            new("left", 3, trial => Display.Format(Display.EstimateTimeLeft(trial, sweep.Spec))),
            new(TrainingWay.Of(sweep.Spec).NameColumn(best), 4, trial => CreateValueCell(trial, sweep)),
            new("parameters", 6, trial => Display.FormatParameters(trial), IsText: true),
            .. metrics.Where(name => name != best).Select((name, i) => CreateColumn(name, i < 1 ? 5 : 7 + i)),
        ];
        var reasons = sweep
            .Status.Trials.Select(trial => (Trial: trial, Text: Warning(trial, isNormal: IsTraining(trial))))
            .Where(warning => warning.Text.Length > 0)
            .OrderBy(warning => warning.Trial.State == State.Succeeded)
            .Select(warning => (IRenderable)Terminal.CreateText($"{warning.Trial.Id}: {States.Headline(warning.Text)}"))
            .Take(Math.Max(1, height / 6))
            .ToList();
        var room = Math.Max(3, height - LinesAround - reasons.Count);
        var shown = sweep
            .Status.Trials.OrderBy(trial =>
                trial switch
                {
                    { State: State.Running or State.Stopping } => 0,
                    _ when trial.Id == sweep.Status.Best => 1,
                    _ => 2,
                }
            )
            .Take(room)
            .ToList();
        var hidden = sweep.Status.Trials.Count - shown.Count;
        return new Rows([
            Terminal.CreateText($"{sweep.Id} {sweep.Status.GetShownState().Describe()}  {sweep.Status.Reason}"),
            Terminal.CreateText(FormatOverallProgress(sweep, Math.Min(30, width / 3))),
            FittingTable.Create(columns, [.. sweep.Status.Trials.Where(shown.Contains)], width),
            .. hidden > 0 ? (IRenderable[])[Terminal.CreateText($"and {CountText.Format(hidden, "more trial")}")] : [],
            .. reasons,
        ]);
    }

    /// <summary>Returns the metrics whose curves say most about a sweep, the goal first.</summary>
    public static IEnumerable<string> ChooseCurves(Sweep sweep) =>
        ChooseMetrics(sweep, MetricNames.LossG, MetricNames.LossD)
            .Prepend(ComparedMetric(sweep))
            .Except([MetricNames.RecentLoss]);

    /// <summary>Returns the epoch of a trial's last step, such as "3/10". Empty if its length isn't given in epochs.</summary>
    private static string FormatEpoch(Trial trial, SweepSpec? spec)
    {
        if (spec is null || !EpochFields.AreSet(spec))
        {
            return "";
        }

        var settings = SweepDefaults.Resolve(spec, trial.Parameters);
        return EpochFields.CountStepsPerEpoch(settings) is { } steps
            ? $"{Math.Min(Math.Ceiling(trial.Step / steps), settings.Epochs)}/{settings.Epochs}"
            : "";
    }

    /// <summary>Returns the progress bar, the share that is done and the remaining time.</summary>
    private static string FormatOverallProgress(Sweep sweep, int length)
    {
        var estimate = SweepEstimate.Create(sweep);
        var left = estimate.Left is { } time ? $"  about {Display.Format(time)} left" : "";
        var started = sweep.Status.Trials.Count(trial => trial.State != State.Queued || trial.Step > 0);
        return $"{estimate.RenderBar(length)} {estimate.Share:P0}{left}  {started} of {CountText.Format(estimate.Trials, "trial")} started";
    }

    /// <summary>Returns whether a trial is training normally, so there is no need to show a reason for its state.</summary>
    private static bool IsTraining(Trial trial) =>
        trial.State is State.Running && trial.Devices.Count > 0 && trial.Waiting.Length == 0;

    /// <summary>Writes the results of a sweep as JSON or text. The text lists the checkpoint and the picture of the best trial only.</summary>
    public static void WriteSweep(this Terminal terminal, Sweep sweep, NextCommands commands)
    {
        if (terminal.IsBrief)
        {
            SweepOutcome.Write(terminal, sweep, commands);
            return;
        }

        if (terminal is { Json: true, MessageFormat: OutputFormat.Json } && sweep.Status.Trials.Count > 1)
        {
            // A caller such as the Python package keeps the result, and shows its user only the messages.
            terminal.WriteInfo(FormatBestTrials(sweep), MessageKind.Progress);
        }

        if (terminal.MessageFormat == OutputFormat.Json)
        {
            ListDoubts(sweep).ForEach(terminal.WriteNotice);
        }

        if (terminal.Json)
        {
            terminal.WriteJson(sweep);
        }
        else
        {
            terminal.WriteSummary(sweep, onlyBest: true);
        }
    }

    /// <summary>
    /// Writes the results of a sweep as text: the final metrics, then the paths of checkpoints and pictures. At a terminal, the text is limited to one
    /// screen with the best and the failed trials.
    /// </summary>
    /// <param name="onlyBest">True to list the checkpoint and the picture of the best trial only.</param>
    public static void WriteSummary(this Terminal terminal, Sweep sweep, bool onlyBest = false)
    {
        var console = terminal.CreateConsole();
        var trials = sweep.Status.Trials;
        var isHere = sweep.IsOnThisMachine();
        var width = terminal.IsInteractive ? console.Profile.Width : LogWidth;
        var (table, notes) = CreateSummaryTable(sweep, width, hasAllMetrics: !onlyBest && !terminal.IsInteractive);
        onlyBest &= trials.Count > 1;

        // 1. Choose the trials that fit on the screen.
        var height = GetHeight(terminal, console);
        var meaning = new Rows(
            notes.Concat(DescribeMetric(sweep)).Concat(ListDoubts(sweep)).Select(line => Terminal.CreateText(line))
        );
        var around =
            LinesAroundSummary
            + ((table.Parts - 1) * LinesAroundPart)
            + Segment.SplitLines(meaning.GetSegments(console)).Count;
        var shown = trials.ToList();
        var places = trials.SelectMany(PlacesOf).ToList();
        var fits = (trials.Count * table.Parts) + places.Count + around <= height;
        if (!fits)
        {
            places =
            [
                .. trials
                    .Where(trial => trial.Id == sweep.Status.Best || trial.State == State.Failed)
                    .SelectMany(PlacesOf)
                    .Take(height / 3),
            ];
            var best = trials
                .OrderBy(SortKey)
                .Take(Math.Max(3, (height - around - places.Count) / table.Parts))
                .ToHashSet();
            shown = [.. trials.Where(best.Contains)];
        }

        // 2. Write the results.
        console.Write(table.Render(shown));
        console.Write(meaning); // breaks long lines between words
        places.ForEach(terminal.Out.WriteLine);

        // 3. Print the command that shows the rest.
        if (!fits)
        {
            var hidden = trials.Count - shown.Count;
            var more = hidden > 0 ? $"{CountText.Format(hidden, "more trial")}, and " : "";
            var command = isHere ? $"divco get {sweep.Id} | less" : $"divco download {sweep.Id}";
            terminal.Out.WriteLine($"{more}all checkpoints and pictures: {command}");
        }
        else if (!isHere)
        {
            terminal.Out.WriteLine(Display.AdviseDownload(sweep));
        }
        else if (onlyBest)
        {
            terminal.Out.WriteLine($"checkpoints and pictures of the other trials: {Display.Program} get {sweep.Id}");
        }

        terminal.Out.WriteLine(Display.FormatShownState(sweep));

        IEnumerable<string> PlacesOf(Trial trial) =>
            FormatPaths(trial, withFiles: isHere && (!onlyBest || trial.Id == sweep.Status.Best));
    }

    private static string FormatBestTrials(Sweep sweep)
    {
        const int Rows = 20;
        using var text = new StringWriter();
        var (table, notes) = CreateSummaryTable(sweep, LogWidth, hasAllMetrics: false);
        if (sweep.Status.Trials.Count > Rows)
        {
            notes.Insert(0, $"and {CountText.Format(sweep.Status.Trials.Count - Rows, "more trial")}");
        }

        var best = table.Render([.. sweep.Status.Trials.OrderBy(SortKey).Take(Rows)]);
        new Terminal(text, text, live: false).CreateConsole().Write(best);
        return string.Join('\n', [text.ToString().TrimEnd(), .. notes]);
    }

    /// <summary>Returns the number of lines that fit on the screen. A file has no limit.</summary>
    private static int GetHeight(Terminal terminal, IAnsiConsole console)
    {
        if (!terminal.IsInteractive)
        {
            return int.MaxValue;
        }

        // A dumb terminal doesn't report its height.
        return console.Profile.Height > 2 ? console.Profile.Height : UsualHeight;
    }

    /// <summary>Returns a table with all goals and searched parameters, and notes on its metrics.</summary>
    /// <param name="hasAllMetrics">False to add further metrics only as long as there is room.</param>
    private static (SplitTable<Trial> Table, List<string> Notes) CreateSummaryTable(
        Sweep sweep,
        int width,
        bool hasAllMetrics
    )
    {
        var trials = sweep.Status.Trials;
        var compared = ComparedMetric(sweep);
        var goals = sweep.Spec?.Goal.Select(metric => metric.Name).Except([compared]).ToList() ?? [];
        string[] variety = BestSettings.FindVariety(sweep) is { } shown ? [shown] : [];
        var searched = trials.SelectMany(trial => trial.Parameters.Keys).Distinct().Order(StringComparer.Ordinal);
        List<Column<Trial>> columns =
        [
            new("state", 0, StateOf),
            new("step", 0, trial => $"{trial.Step}/{trial.Steps}"),
            .. CreateSkipColumns(sweep),
            new(TrainingWay.Of(sweep.Spec).NameColumn(compared), 0, trial => CreateValueCell(trial, sweep)),
            .. variety.Select(CreateResultColumn),
            .. CreateBestStepColumns(sweep),
            .. CreateMeanColumns(sweep),
            new("rank", 0, trial => trial.HasRank ? $"{trial.Rank}" : "-"),
            .. goals.Select(CreateResultColumn),
            .. searched.Select(path => CreateParameterColumn(path, trials)),
        ];
        if (trials.Any(Display.HasBaselineSettings))
        {
            columns.Add(new("role", 0, trial => trial.HasBaselineSettings() ? "baseline" : ""));
        }

        var hasLongId = sweep.Id.Length > width * 2 / 5;
        var table = new SplitTable<Trial>(new("trial", 0, trial => hasLongId ? Index(trial) : trial.Id), trials, width);
        columns.ForEach(table.Add);

        List<string> hidden = [];
        var metrics = ChooseMetrics(sweep, MetricNames.LossG, MetricNames.LossD, MetricNames.LossAdv);
        foreach (
            var name in metrics
                .Except([compared, .. goals, .. variety])
                .Where(name => trials.Any(trial => trial.Metrics.ContainsKey(name)))
        )
        {
            if (hasAllMetrics)
            {
                table.Add(CreateResultColumn(name));
            }
            else if (!table.TryAdd(CreateResultColumn(name)))
            {
                hidden.Add(name);
            }
        }

        List<string> notes = HasEarlierBest(sweep) ? ["the metrics are those of each trial's best step"] : [];
        if (hidden.Count > 0)
        {
            notes.Add($"{CountText.Format(hidden.Count, "more metric")}: divco get {sweep.Id} | less");
        }

        return (table, notes);
    }

    /// <summary>Returns the column of a searched parameter. It has the complete values if different ones would look alike.</summary>
    private static Column<Trial> CreateParameterColumn(string path, IEnumerable<Trial> trials)
    {
        var values = trials
            .Select(trial => trial.Parameters.GetValueOrDefault(path))
            .OfType<Value>()
            .Distinct()
            .ToList();
        var areDistinct = values.DistinctBy(Display.Format).Count() == values.Count;
        Func<Value, string> format = areDistinct ? Display.Format : ArgumentValue.Format;
        var heading = ArgumentValue.ShortenPath(path, trials.SelectMany(trial => trial.Parameters.Keys));
        return new(heading, 0, trial => trial.Parameters.TryGetValue(path, out var value) ? format(value) : "-");
    }

    /// <summary>Explains the metric by which trials are compared.</summary>
    private static IEnumerable<string> DescribeMetric(Sweep sweep)
    {
        var compared = ComparedMetric(sweep);
        var hasWinner = sweep.Status.Best.Length > 0 && sweep.Status.Trials.Count > 1;
        if (hasWinner && KnownMetrics.Describe(compared, sweep.Spec) is { Length: > 0 } meaning)
        {
            var order = sweep.Spec?.Goal.FirstOrDefault()?.Direction == SweepSpecRules.Maximize ? "highest" : "lowest";
            var mean = sweep.Status.Means.Count > 0 ? "mean " : "";
            yield return $"ranked by the {order} {mean}{compared}, {meaning} (to use another metric, set goal)";
        }
    }

    /// <summary>Returns the reasons why the best trial may not be what the user wants.</summary>
    public static List<string> ListDoubts(Sweep sweep) =>
        [
            .. new[]
            {
                ExplainNoWinner(sweep),
                sweep.Status.Verdict,
                ExplainEarlyValue(sweep),
                VarietyAdvice.Find(sweep),
            }
                .OfType<string>()
                .Where(doubt => doubt != ""),
        ];

    /// <summary>Returns null unless a sweep has succeeded without any value of its goal.</summary>
    private static string? ExplainNoWinner(Sweep sweep) =>
        sweep.Status is { State: State.Succeeded, Best: "" } && !sweep.Status.Trials.Any(trial => trial.HasValue)
            ? $"No trial has a finite value of {ComparedMetric(sweep)} at its end, so there is no best one."
            : null;

    /// <summary>Returns null unless an unfinished trial has a better value than the best one, but fewer steps.</summary>
    private static string? ExplainEarlyValue(Sweep sweep)
    {
        if (sweep.Status.Trials.FirstOrDefault(trial => trial.Id == sweep.Status.Best) is not { HasValue: true } best)
        {
            return null;
        }

        var isMaximized = sweep.Spec?.Goal.FirstOrDefault()?.Direction == SweepSpecRules.Maximize;
        var early = sweep
            .Status.Trials.Where(trial => trial is { HasRank: true, HasValue: true, State: not State.Succeeded })
            .Where(trial => trial.Checkpoint?.Step < best.Checkpoint?.Step)
            .FirstOrDefault(trial => isMaximized ? trial.Value > best.Value : trial.Value < best.Value);
        return early is null
            ? null
            : $"{early.Id} has a better {ComparedMetric(sweep)}, but fewer steps; a trial that got further ranks higher";
    }

    public static string ComparedMetric(Sweep sweep) =>
        sweep.Spec?.Goal.FirstOrDefault()?.Name ?? MetricNames.ImageDistance;

    /// <summary>Returns the reason for a trial's state, and whether it has collapsed. Empty if there is nothing to report.</summary>
    /// <param name="isNormal">True to leave out the reason for the state. For a trial that has made all its steps, it's always left out.</param>
    private static string Warning(Trial trial, bool isNormal = false)
    {
        // A trial that has diverged counts as collapsed, too.
        var collapse = trial is { State: not State.Failed, Collapse: { } found }
            ? CollapseText.Describe(found.Step, found.Reason)
            : "";
        var hasAllSteps = trial.State == State.Succeeded && trial.Step >= trial.Steps;
        if (isNormal || hasAllSteps || trial.Reason.Length == 0)
        {
            return collapse;
        }

        return trial.Reason.Contains(collapse, StringComparison.Ordinal) ? trial.Reason : $"{trial.Reason}; {collapse}";
    }

    /// <summary>
    /// Returns the lines below the table about one trial: the paths of its picture and its checkpoint, and the reason for its state.
    /// </summary>
    private static IEnumerable<string> FormatPaths(Trial trial, bool withFiles) =>
        from line in ((string What, string Text)[])
            [
                ("picture", withFiles ? Display.FormatPicture(trial) : ""),
                (
                    trial.BestCheckpoint is null ? "checkpoint" : "last",
                    withFiles && trial.Checkpoint is { } checkpoint ? Display.FormatPath(checkpoint.Path) : ""
                ),
                ("weights", withFiles && trial.Checkpoint is { WeightsSha256: [_, ..] hash } ? $"sha256 {hash}" : ""),
                ("best", withFiles && trial.BestCheckpoint is { } best ? Display.FormatPath(best.Path) : ""),
                (trial.State.Describe(), Warning(trial)),
                ("warning", trial.Warning),
                ("workers", trial.DevicesReason),
            ]
        where line.Text.Length > 0
        select $"{trial.Id}  {line.What, -10}  {line.Text}";

    /// <summary>Returns a sort key that puts the best trials first, and those without a rank last.</summary>
    public static int SortKey(Trial trial) => trial.HasRank ? trial.Rank : int.MaxValue;

    /// <summary>Writes a table. If there are no rows, writes <paramref name="none"/> instead.</summary>
    /// <param name="columns">The columns, the most important first. A narrow terminal hides the last ones.</param>
    public static void WriteTable<T>(
        this Terminal terminal,
        string none,
        IReadOnlyList<T> rows,
        params (string Heading, Func<T, Cell> Read)[] columns
    )
    {
        if (rows.Count == 0)
        {
            terminal.Out.WriteLine(none);
            return;
        }

        var console = terminal.CreateConsole();
        var ranked = columns.Select(
            (one, i) => new Column<T>(one.Heading, i, one.Read, IsText: i == columns.Length - 1)
        );
        console.Write(FittingTable.Create([.. ranked], rows, console.Profile.Width));
    }

    private static Cell StateOf(Trial trial) =>
        new(
            trial.Inexact ? $"{trial.State.Describe()}, inexact" : trial.State.Describe(),
            trial.State switch
            {
                State.Running => Color.Blue,
                State.Succeeded => Color.Green,
                State.Failed => Color.Red,
                State.Stopping or State.Stopped or State.CutShort or State.Interrupted => Color.Yellow,
                State.Paused => Color.Grey,
                State.Queued or State.Unspecified => null,
                _ => null, // a state of a newer server
            }
        );

    /// <inheritdoc cref="TrainingWay.ChooseColumns"/>
    private static string[] ChooseMetrics(Sweep sweep, params string[] losses) =>
        TrainingWay.Of(sweep.Spec).ChooseColumns(sweep.Status.Trials, losses);

    /// <summary>Returns the column with the number of skipped updates, or none if no trial has skipped any.</summary>
    private static Column<Trial>[] CreateSkipColumns(Sweep sweep) =>
        sweep.Status.Trials.Any(trial => SkipText.Count(trial) > 0)
            ? [new("skips", 4, trial => $"{SkipText.Count(trial)}")]
            : [];

    /// <summary>Returns the column with the step of each trial's best checkpoint, or none if those are all the last ones.</summary>
    private static Column<Trial>[] CreateBestStepColumns(Sweep sweep) =>
        HasEarlierBest(sweep) ? [new("best step", 0, trial => trial.HasBestStep ? $"{trial.BestStep}" : "-")] : [];

    private static bool HasEarlierBest(Sweep sweep) =>
        sweep.Status.Trials.Any(trial => trial.HasBestStep && trial.BestStep < trial.Step);

    /// <summary>Returns the mean over seeds with its error. There is no such column without seeds.</summary>
    private static Column<Trial>[] CreateMeanColumns(Sweep sweep)
    {
        var means = new SeedMeans(sweep.Status);
        return sweep.Status.Means.Count > 0 ? [new("mean of seeds", 0, trial => Format(trial))] : [];

        string Format(Trial trial) => means.Find(trial.Id) is { } mean ? SeedMeans.Format(mean) : "-";
    }

    private static Column<Trial> CreateColumn(string metric, int rank) =>
        new(NameColumn(metric), rank, trial => Terminal.FormatNumber(trial.Metric(metric)));

    private static Column<Trial> CreateResultColumn(string metric) =>
        new(NameColumn(metric), 0, trial => Terminal.FormatNumber(trial.ResultMetric(metric)));

    private static string NameColumn(string metric) => metric == MetricNames.SamplesPerS ? "samples/s" : metric;

    private static string Index(Trial trial) => trial.Id[(trial.Id.LastIndexOf('/') + 1)..];

    /// <summary>Returns a trial's value of the compared metric, in green for the best trial.</summary>
    private static Cell CreateValueCell(Trial trial, Sweep sweep) =>
        new(FormatValue(trial, ComparedMetric(sweep), sweep), trial.Id == sweep.Status.Best ? Color.Green : null);

    /// <summary>Formats a trial's value of a goal.</summary>
    public static string FormatValue(Trial trial, string metric, Sweep sweep)
    {
        var counted = trial.HasValue && metric == ComparedMetric(sweep) ? trial.Value : trial.ResultMetric(metric);
        if (counted is not { } value || !double.IsFinite(value))
        {
            return Terminal.FormatNumber(counted);
        }

        var digits = _digits.GetValue(sweep.Status, status => new(ValueDigits.Count(status.Trials))).Value;
        return TrainingWay.Of(sweep.Spec).IsImageDistance(metric)
            ? ImageDistanceText.Format(value)
            : Terminal.FormatNumber(value, digits);
    }
}
