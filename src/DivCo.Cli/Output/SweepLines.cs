using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Cli.Output;

/// <summary>The lines that a log or a script gets while it follows a sweep. Quorums and changes of the queue have none.</summary>
/// <param name="isBrief">True to leave out what is routine.</param>
internal sealed class SweepLines(TimeProvider time, bool isBrief = false)
{
    private readonly Dictionary<string, TrialLines> _trials = [];
    private SweepStatus? _previous;

    /// <summary>Returns the lines that are due. The same revision may have more of them later.</summary>
    public List<Message> Take(Sweep sweep)
    {
        var status = sweep.Status;

        // Waiting for the sweep's other trials is routine. If none of them runs, one trial explains the wait of all.
        var isQueued = status.Trials.All(trial => trial.State != State.Running);
        var firstQueued = status.Trials.FirstOrDefault(trial => trial.State == State.Queued);
        List<Message> lines = [];
        foreach (var trial in status.Trials)
        {
            if (!_trials.TryGetValue(trial.Id, out var known))
            {
                known = new TrialLines(time, isBrief);
                _trials.Add(trial.Id, known);
            }

            lines.AddRange(known.Take(trial, sweep.Spec, explainsQueue: isQueued && trial == firstQueued));
        }

        var hasChanged =
            status.State != _previous?.State
            || status.IsUnavailable != _previous.IsUnavailable
            || status.ChecksKeptTrials != _previous.ChecksKeptTrials;

        // The command itself announces the start and the end.
        var isUsualStart =
            _previous is null && status is { State: State.Running, IsUnavailable: false, ChecksKeptTrials: false };
        if (hasChanged && !(isBrief && (isUsualStart || sweep.HasEnded())))
        {
            lines.Insert(sweep.HasEnded() ? lines.Count : 0, new(MessageKind.Progress, Display.FormatState(sweep)));
        }

        _previous = status;
        return lines;
    }
}
