using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.Collections;

namespace DivCo.Cli.Output;

/// <summary>The lines of one trial: its start, its progress, its metrics, anything unusual, and its end.</summary>
/// <param name="isBrief">True to show only the goal of the checkpoints' metrics, and no line for each checkpoint.</param>
internal sealed class TrialLines(TimeProvider time, bool isBrief)
{
    private const int MostOwnValues = 8;

    private readonly ProgressClock _progress = new(time, startsDue: true);
    private Trial _previous = new();

    /// <summary>Null while the trial doesn't wait.</summary>
    private ProgressClock? _wait;

    /// <summary>The run and its number of incidents at the last line about a start.</summary>
    private (int Run, int Incidents)? _started;

    private uint _startEpoch;
    private int _shownStep;
    private bool _hasShownParameters;

    /// <summary>Returns the lines that are due. Unusual events are warnings, so notebooks show them too.</summary>
    /// <param name="explainsQueue">True if even an ordinary wait for devices gets a line once it's long.</param>
    public List<Message> Take(Trial trial, SweepSpec? spec, bool explainsQueue)
    {
        if (!IsLive(trial) && ReferenceEquals(trial, _previous))
        {
            return [];
        }

        List<Message> lines = [];
        Add(MessageKind.Notice, TakeIncidents(trial));
        Add(MessageKind.Notice, TakeWait(trial, explainsQueue));
        Add(MessageKind.Progress, TakeStart(trial));
        Add(MessageKind.Notice, ListWarnings(trial));
        Add(
            MessageKind.Progress,
            DescribeSetback(trial),
            TakeProgress(trial, spec),
            isBrief ? null : DescribeCheckpoint(trial, spec)
        );
        Add(trial.State == State.Failed ? MessageKind.Notice : MessageKind.Progress, TakeEnd(trial, spec));
        _previous = trial;
        return lines;

        void Add(MessageKind kind, params IEnumerable<string?> texts) =>
            lines.AddRange(texts.OfType<string>().Select(text => new Message(kind, $"{trial.Id} {text}")));
    }

    private static bool IsLive(Trial trial) => trial.State is State.Queued or State.Running;

    private static bool IsStarting(Trial trial) => IsLive(trial) && trial.Start == "";

    /// <summary>Returns false for a trial that had ended before the command began.</summary>
    private bool IsFollowed(Trial trial) => IsLive(trial) || IsLive(_previous);

    /// <summary>
    /// Returns the new incidents. Those from before the command began would look like new ones, so it only gets the last, if the trial still waits.
    /// </summary>
    private IEnumerable<string> TakeIncidents(Trial trial)
    {
        var known = trial.Runs == _previous.Runs ? _previous.IncidentCount : 0;
        var earlier = IsStarting(trial) ? 1 : 0;
        var added = _previous.Id == "" ? earlier : trial.IncidentCount - known;
        return trial.Incidents.TakeLast(added).Distinct().Select(incident => $"warning: {incident}");
    }

    /// <summary>Returns the reason for a wait: at once if it's a problem, and otherwise when the wait has become long.</summary>
    private string? TakeWait(Trial trial, bool explainsQueue)
    {
        var isWaiting = trial.State switch
        {
            State.Queued => trial.HasProblem || explainsQueue,
            State.Running => trial.Waiting != "" || trial.Start == "",
            State.Stopping
            or State.Stopped
            or State.Succeeded
            or State.Failed
            or State.Paused
            or State.CutShort
            or State.Interrupted
            or State.Unspecified => false,
            _ => false, // a state of a newer server
        };
        if (!isWaiting)
        {
            _wait = null;
            return null;
        }

        if (_wait is null || (trial.HasProblem && !_previous.HasProblem))
        {
            _wait = new ProgressClock(time, startsDue: trial.HasProblem);
        }

        var reason = trial switch
        {
            { Waiting: not "" } => trial.Waiting,
            { State: State.Running } => $"its workers are still starting; 'divco why {trial.Id}' has the details",
            _ => trial.Reason,
        };
        return _wait.TryTake(reason) ? TakeState(trial, trial.State, reason) : null;
    }

    /// <summary>Returns the start of a run, or of the first quorum after an incident.</summary>
    private string? TakeStart(Trial trial)
    {
        if (trial.Start == "" || !IsFollowed(trial) || _started == (trial.Runs, trial.IncidentCount))
        {
            return null;
        }

        // The quorum that an incident hits may last a moment longer.
        if (_started?.Run == trial.Runs && trial.Epoch == _startEpoch)
        {
            return null;
        }

        _started = (trial.Runs, trial.IncidentCount);
        _startEpoch = trial.Epoch;
        return TakeState(trial, State.Running, trial.Start);
    }

    private IEnumerable<string> ListWarnings(Trial trial)
    {
        if (trial.Warning != "" && trial.Warning != _previous.Warning)
        {
            var shown = $"{_previous.Warning}; ";
            var isLonger = trial.Warning.StartsWith(shown, StringComparison.Ordinal);
            yield return isLonger ? trial.Warning[shown.Length..] : trial.Warning;
        }

        if (trial.DevicesReason != "" && trial.DevicesReason != _previous.DevicesReason)
        {
            yield return trial.DevicesReason;
        }

        // The line of a trial's end has its whole reason, with the warnings.
        foreach (var warning in IsLive(trial) ? trial.UnusualReasons.Except(_previous.UnusualReasons) : [])
        {
            yield return $"warning: {warning}";
        }
    }

    private string? DescribeSetback(Trial trial) =>
        trial.State == State.Running && trial.Step < _previous.Step
            ? $"had reached step {_previous.Step}, and repeats the steps that weren't saved yet"
            : null;

    /// <summary>Returns the first report, the last one, and those that are due in between.</summary>
    private string? TakeProgress(Trial trial, SweepSpec? spec)
    {
        if (trial.Step == 0 || trial.Step == _shownStep || IsStarting(trial) || !IsFollowed(trial))
        {
            return null;
        }

        if (isBrief && trial.State == State.Succeeded)
        {
            return null;
        }

        var line = FormatProgress(trial, spec);
        if (IsLive(trial) && !_progress.TryTake(line))
        {
            return null;
        }

        _shownStep = trial.Step;
        return line;
    }

    /// <summary>Returns the metrics of a checkpoint when it's measured, and again when its evaluation has added some.</summary>
    private string? DescribeCheckpoint(Trial trial, SweepSpec? spec)
    {
        if (trial.Checkpoint is not { } checkpoint)
        {
            return null;
        }

        var isKnown =
            checkpoint.Name == _previous.Checkpoint?.Name
            && checkpoint.Metrics.Count <= _previous.Checkpoint.Metrics.Count;
        var metrics = isKnown ? "" : FormatMetrics(trial, TrainingWay.Of(spec));
        return metrics == "" ? null : $"checkpoint {checkpoint.Name}{metrics}";
    }

    private string? TakeEnd(Trial trial, SweepSpec? spec)
    {
        var isKnown = trial.State == _previous.State && trial.Reason == _previous.Reason;
        var showsDetails = trial.State == State.Failed && SweepOutcome.ShowsFailuresAtOnce(spec);
        if (IsLive(trial) || isKnown || (isBrief && _previous.Id == "" && !showsDetails))
        {
            return null;
        }

        var goal = DescribeGoal(trial, spec);
        var isEarlier = goal != "" && trial.HasBestStep && trial.BestStep < trial.Step;
        var origin = isEarlier ? NameStepOfValue(trial, spec) : "";
        var headline = TakeState(trial, trial.State, trial.Reason) + goal + origin;
        return showsDetails ? string.Join('\n', [headline, .. trial.Reason.Split('\n').Skip(1)]) : headline;
    }

    /// <summary>Returns the trial's value of the goal. Empty if the trial has none, or if the lines of its checkpoints show it.</summary>
    private string DescribeGoal(Trial trial, SweepSpec? spec) =>
        isBrief && trial.HasValue && spec?.Goal.FirstOrDefault() is { } goal
            ? $"; {goal.Name} {Terminal.FormatNumber(trial.Value)}"
            : "";

    /// <summary>Returns a state with its reason. The first one also has the trial's parameters.</summary>
    private string TakeState(Trial trial, State state, string reason)
    {
        var drawn = _hasShownParameters || trial.Parameters.Count == 0 ? "" : $" [{Display.FormatParameters(trial)}]";
        _hasShownParameters = true;
        return $"{state.Describe()}{drawn}{(reason == "" ? "" : $": {States.Headline(reason)}")}";
    }

    private string FormatProgress(Trial trial, SweepSpec? spec)
    {
        var way = TrainingWay.Of(spec);
        var names =
            from name in way.Sort(trial.Metrics.Keys)
            where !way.IsOfCheckpoint(name, trial) && !(isBrief && name == MetricNames.RecentLoss)
            orderby name == MetricNames.SamplesPerS, way.Defines(name)
            select name;
        var metrics = FormatValues([.. names], trial.Metrics, way);
        var left = Display.EstimateTimeLeft(trial, spec) is { } time ? $" eta {Display.Format(time)}" : "";
        var goal = DescribeGoal(trial, spec);
        var origin = goal == "" ? "" : NameStepOfValue(trial, spec);
        return $"step {trial.Step}/{trial.Steps}{metrics}{left}{goal}{origin}";
    }

    /// <summary>A loop may validate between its checkpoints, so only its best step is known.</summary>
    private static string NameStepOfValue(Trial trial, SweepSpec? spec) =>
        trial switch
        {
            { HasBestStep: true } => $" at step {trial.BestStep}",
            _ when trial.ValidationMetrics.Contains(spec!.Goal[0].Name) => " at the last validation",
            { Checkpoint.Step: var step } => $" at step {step}",
            _ => "",
        };

    private static string FormatMetrics(Trial trial, TrainingWay way)
    {
        var metrics = trial.Checkpoint.Metrics;
        var names = way.Sort(metrics.Keys).Where(name => way.IsOfCheckpoint(name, trial));
        return FormatValues([.. names], metrics, way);
    }

    /// <summary>Returns names with their values. A loop may log hundreds, so a line has only the first of its own.</summary>
    private static string FormatValues(List<string> names, MapField<string, double> values, TrainingWay way)
    {
        var hidden = names.Where(name => !way.Defines(name)).Skip(MostOwnValues).ToList();
        var shown = names.Except(hidden).Select(name => $" {name} {Terminal.FormatNumber(values[name])}");
        return string.Concat(shown) + (hidden.Count == 0 ? "" : $" (and {hidden.Count} more)");
    }
}
