using System.Diagnostics;
using DivCo.Formats;

namespace DivCo.Cluster.Trials;

/// <summary>
/// The spans and log records of one trial. Each transition gets a short span with a record. A wait for devices and a stay on devices each
/// get a span of their whole length when they end. All of them are children of the span with which the run began.
/// </summary>
internal sealed class TrialTrace(TrialId id, TimeProvider time, ILogger log)
{
    private const int MaxWaitReasons = 32;

    /// <summary>Most trials get their devices sooner, and need no record of their wait.</summary>
    private static readonly TimeSpan _shortestWait = TimeSpan.FromSeconds(1);

    private readonly ProgressClock _waitLog = new(time, startsDue: true);

    /// <summary>The last reasons of the present wait in the queue, oldest first.</summary>
    private readonly List<(DateTimeOffset Since, string Reason)> _waitReasons = [];

    /// <summary>Starts the span of a transition. Null if the trial isn't traced.</summary>
    public Activity? Begin(TrialTransition transition, TrialState before, TrialState after)
    {
        var name = transition == TrialTransition.Ended ? after.StateName : ClusterTelemetry.ToSnakeCase(transition);
        var isPause = transition is TrialTransition.Preempted or TrialTransition.Moved;
        return Begin(name, after, after.Reason, isPause ? before.PausedAt : null);
    }

    /// <summary>Logs a transition that is saved, and adds the span of the phase that it ends.</summary>
    /// <param name="span">The result of <see cref="Begin(TrialTransition, TrialState, TrialState)"/>.</param>
    /// <param name="warning">Text that follows the reason. Empty if there is none.</param>
    public void Record(TrialTransition transition, TrialState before, TrialState after, Activity? span, string warning)
    {
        var level = transition switch
        {
            TrialTransition.Failed => LogLevel.Error,
            TrialTransition.Interrupted => LogLevel.Warning,
            TrialTransition.Requested
            or TrialTransition.Started
            or TrialTransition.Preempted
            or TrialTransition.Moved
            or TrialTransition.Changed
            or TrialTransition.Ended => LogLevel.Information,
        };
        log.Log(
            level,
            "{Trial} start {Epoch}: {Phase}, {Reason}",
            id,
            after.Quorum.Epoch,
            after.StateName,
            after.Reason + warning
        );
        MarkIfFailed(span, after);
        if (transition != TrialTransition.Requested && before.Phase != after.Phase)
        {
            AddPhase(before, after);
        }

        if (after.Phase != TrialPhase.Queued)
        {
            _waitReasons.Clear();
        }
    }

    /// <summary>Notes what the trial waits for now. Logs it at most twice a minute, with a span, because that of the wait is only sent at its end.</summary>
    public void RecordWait(TrialState state, string reason)
    {
        if (state.Phase == TrialPhase.Queued && NoteWaitReason(reason) < _shortestWait)
        {
            return;
        }

        if (_waitLog.TryTake(reason))
        {
            using var span = Begin("waiting", state, reason, since: null);
            log.LogInformation("{Trial}: {Reason}", id, reason);
        }
    }

    private static void MarkIfFailed(Activity? span, TrialState state)
    {
        if (state.Phase == TrialPhase.Failed)
        {
            span?.SetStatus(ActivityStatusCode.Error, States.Headline(state.Reason));
        }
    }

    /// <summary>Returns how long the trial has had this reason.</summary>
    private TimeSpan NoteWaitReason(string reason)
    {
        var now = time.GetUtcNow();
        if (_waitReasons is [] || _waitReasons[^1].Reason != reason)
        {
            _waitReasons.Add((now, reason));
            _waitReasons.RemoveRange(0, Math.Max(0, _waitReasons.Count - MaxWaitReasons));
        }

        return now - _waitReasons[^1].Since;
    }

    private void AddPhase(TrialState before, TrialState after)
    {
        var isWait = before.Phase == TrialPhase.Queued;
        using var span = Begin(
            before.StateName,
            before,
            isWait ? FindLongestReason() : after.Reason,
            before.PhaseSince
        );
        foreach (var (since, reason) in _waitReasons)
        {
            span?.AddEvent(new(reason, since));
        }

        if (before.Lease is { Devices: [var first, ..] } lease)
        {
            span?.SetTag("divco.devices", string.Join(", ", lease.Devices.Select(device => device.Id)));
            span?.SetTag(ClusterTelemetry.Group, first.Group);
        }

        MarkIfFailed(span, after);
    }

    /// <summary>Returns the reason that has lasted longest. The last one usually only says who hands the devices over.</summary>
    private string? FindLongestReason()
    {
        var ends = _waitReasons.Skip(1).Select(next => next.Since).Append(time.GetUtcNow());
        return _waitReasons
            .Zip(ends, (wait, end) => (wait.Reason, Length: end - wait.Since))
            .OrderByDescending(wait => wait.Length)
            .Select(wait => wait.Reason)
            .FirstOrDefault();
    }

    private Activity? Begin(string name, TrialState state, string? reason, DateTimeOffset? since)
    {
        var span = Traces.Begin($"trial {name}", state.Trace, since);
        if (span is null)
        {
            return null;
        }

        foreach (var (key, value) in ClusterTelemetry.TagTrial($"{id}", state.Order?.Owner))
        {
            span.SetTag(key, value);
        }

        return span.SetTag("divco.epoch", state.Quorum.Epoch).SetTag(ClusterTelemetry.Reason, reason);
    }
}
