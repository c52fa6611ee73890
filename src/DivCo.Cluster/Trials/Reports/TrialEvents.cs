using DivCo.Api.V1;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Trials;

/// <summary>Pure functions that derive the events of a trial from the changes of its record.</summary>
internal static class TrialEvents
{
    /// <summary>Number of events that a trial keeps. Older ones are dropped.</summary>
    public const int Kept = 100;

    private const string Stopped = "stopped",
        Ended = "ended";

    /// <summary>Adds the events of this change to the trial's new record, and the times at which the trial started and ended.</summary>
    /// <param name="step">The last step that the trial reported.</param>
    public static TrialState AddEvents(TrialState before, TrialState after, int step, DateTimeOffset now)
    {
        List<TrialEvent> events = [];
        if (after.Warning is { } warning && warning != before.Warning)
        {
            Add("warning", step, warning);
        }

        if (after.Growth.Reason != before.Growth.Reason && after.Growth.Reason is { } choice)
        {
            Add("devices", step, choice);
        }

        foreach (var checkpoint in after.Proposals.ExceptBy(before.Proposals.Select(one => one.Name), one => one.Name))
        {
            Add("checkpoint", checkpoint.Step, checkpoint.Name);
        }

        var runs = after.Quorum.Phase == QuorumPhase.Running;
        var workers = after.Quorum.Members.Count;
        if (runs && (before.Quorum.Phase != QuorumPhase.Running || before.Quorum.Epoch != after.Quorum.Epoch))
        {
            var last = before
                .Events.Reverse()
                .TakeWhile(one => one.Kind is not (Stopped or Ended))
                .FirstOrDefault(one => one.Workers > 0)
                ?.Workers
                ?? 0;
            var isChosen = workers < last && workers == after.Growth.Workers;
            var loss = isChosen ? "worker_left" : "worker_lost";
            var change = workers > last ? "worker_joined" : loss;
            Add(last == 0 ? "started" : change, step, after.Quorum.Reason, workers);
        }

        if (before.PauseReason is not null && after.Phase == TrialPhase.Queued)
        {
            Add(Stopped, step, after.Reason);
        }

        if (after.Phase.HasEnded() && !before.Phase.HasEnded())
        {
            Add(after.Phase == TrialPhase.Stopped ? Stopped : Ended, step, after.Reason);
        }

        return after with
        {
            Events = events.Count == 0 ? before.Events : [.. before.Events.Concat(events).TakeLast(Kept)],
            PhaseSince = after.Phase == before.Phase ? before.PhaseSince ?? now : now,
            StartedAt = before.StartedAt ?? (runs ? now : null),
            EndedAt = !after.Phase.HasEnded() ? null : before.EndedAt ?? now,
        };

        void Add(string kind, int at, string text, int members = 0) =>
            events.Add(
                new TrialEvent
                {
                    At = now.ToTimestamp(),
                    Step = at,
                    Kind = kind,
                    Text = text,
                    Workers = members,
                }
            );
    }
}
