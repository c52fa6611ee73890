using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;
using Spectre.Console;

namespace DivCo.Cli.Output;

/// <summary>Live output for a running sweep: a refreshing table at a terminal, otherwise one line per event. JSON has a line per revision.</summary>
internal static class SweepProgress
{
    /// <returns>The last revision of the sweep. Null if no revision arrived.</returns>
    public static async Task<Sweep?> ShowAsync(this Terminal terminal, IAsyncEnumerable<Sweep> revisions)
    {
        Sweep? last = null;
        HashSet<string> warnings = [""];
        var skips = new SkipWarnings();
        if (!terminal.IsInteractive)
        {
            await foreach (var sweep in revisions)
            {
                foreach (var (kind, line) in SweepEvents.Diff(last, sweep))
                {
                    terminal.WriteInfo(line, kind);
                }

                // The last revision is the command's result, which the caller writes.
                if (terminal.Json && !sweep.HasEnded())
                {
                    terminal.Out.WriteLine(JsonOutput.ToJson(sweep).ToJsonString());
                }

                Remember(sweep);
            }

            return last;
        }

        await terminal.ShowTableAsync(new Text("waiting for the sweep"), async (console, draw) =>
        {
            await foreach (var sweep in revisions)
            {
                draw(SweepTables.RenderProgress(sweep, console.Profile.Width, console.Profile.Height));
                Remember(sweep);
            }
        });
        return last;

        void Remember(Sweep sweep)
        {
            last = sweep;
            foreach (var warning in skips.Take(sweep))
            {
                terminal.Write(new Message(MessageKind.Warning, warning));
            }

            if (warnings.Add(sweep.Status.Warning))
            {
                terminal.Write(new Message(MessageKind.Warning, sweep.Status.Warning));
            }
        }
    }
}

/// <summary>Events between two revisions of a sweep, one line each.</summary>
internal static class SweepEvents
{
    public static IEnumerable<Message> Diff(Sweep? before, Sweep after)
    {
        if (before?.Status?.State != after.Status.State || before.Status.Reason != after.Status.Reason)
        {
            yield return new(MessageKind.Progress, Display.FormatState(after));
        }

        var known = before?.Status?.Trials.ToDictionary(trial => trial.Id) ?? [];
        foreach (var trial in after.Status.Trials)
        {
            var previous = known.GetValueOrDefault(trial.Id);
            if (previous is null || previous.State != trial.State || previous.Reason != trial.Reason)
            {
                var drawn =
                    previous is null && trial.Parameters.Count > 0 ? $" [{Display.FormatParameters(trial)}]" : "";
                yield return new(
                    MessageKind.Progress,
                    $"{trial.Id} {trial.DescribeState()}{drawn}{(trial.Reason.Length == 0 ? "" : $": {States.Headline(trial.Reason)}")}"
                );
            }

            if (trial.Remark.Length > 0 && trial.Remark != previous?.Remark)
            {
                var shown = $"{previous?.Remark}; ";
                var added = trial.Remark.StartsWith(shown, StringComparison.Ordinal)
                    ? trial.Remark[shown.Length..]
                    : trial.Remark;
                yield return new(MessageKind.Remark, $"{trial.Id} {added}");
            }

            if (trial.DevicesReason.Length > 0 && trial.DevicesReason != previous?.DevicesReason)
            {
                yield return new(MessageKind.Remark, $"{trial.Id} {trial.DevicesReason}");
            }

            if (trial.State == State.Running && trial.Step < previous?.Step)
            {
                yield return new(
                    MessageKind.Progress,
                    $"{trial.Id} had reached step {previous.Step}, and repeats the steps that weren't saved yet"
                );
            }

            if (trial.Step > 0 && trial.Step != (previous?.Step ?? 0))
            {
                yield return new(MessageKind.Progress, FormatProgress(trial, after.Spec));
            }

            // Report a checkpoint when it's written, and again when its evaluation has added metrics.
            if (
                trial.Checkpoint is { Path.Length: > 0 } checkpoint
                && (
                    checkpoint.Path != previous?.Checkpoint?.Path
                    || checkpoint.Metrics.Count > previous.Checkpoint.Metrics.Count
                )
            )
            {
                var place = after.IsOnThisMachine() ? Display.FormatPath(checkpoint.Path) : checkpoint.Name;
                yield return new(
                    MessageKind.Progress,
                    $"{trial.Id} checkpoint {place}{FormatMetrics(checkpoint, after.Spec)}"
                );
            }
        }
    }

    private static string FormatProgress(Trial trial, SweepSpec? spec)
    {
        var metrics = KnownMetrics
            .Sort(trial.Metrics.Keys)
            .Where(name => !IsOfCheckpoint(name, spec))
            .Select(name => $" {name} {Terminal.FormatNumber(trial.Metric(name))}");
        var left = Display.EstimateTimeLeft(trial, spec) is { } time ? $" eta {Display.Format(time)}" : "";
        return $"{trial.Id} step {trial.Step}/{trial.Steps}{string.Concat(metrics)}{left}";
    }

    private static string FormatMetrics(Checkpoint checkpoint, SweepSpec? spec) =>
        string.Concat(
            from name in KnownMetrics.Sort(checkpoint.Metrics.Keys)
            where IsOfCheckpoint(name, spec)
            select $" {name} {Terminal.FormatNumber(checkpoint.Metrics[name])}"
        );

    /// <summary>Returns whether a metric describes a checkpoint's samples, and so would be out of date in the line of a later step.</summary>
    private static bool IsOfCheckpoint(string name, SweepSpec? spec) =>
        name
            is MetricNames.ImageDistance
                or MetricNames.MeasuredRows
                or MetricNames.RealismGap
                or MetricNames.FitGap
                or MetricNames.SpreadRatio
                or MetricNames.CopiedShare
                or MetricNames.Diversity
                or MetricNames.SampleVariance
        || MetricNames.IsError(name)
        || MetricNames.IsEvaluated(name)
        || (spec is not null && TrainingWay.Of(spec).IsMeasured(name));
}
