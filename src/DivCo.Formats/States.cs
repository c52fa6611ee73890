using DivCo.Api.V1;

namespace DivCo.Formats;

/// <summary>Extensions for the states of sweeps and trials.</summary>
public static class States
{
    /// <summary>The states that a list of sweeps can show.</summary>
    public static IReadOnlyList<State> OfSweeps { get; } =
    [State.Queued, State.Running, State.Stopping, State.Stopped, State.Succeeded, State.Failed, State.Interrupted];

    /// <summary>Returns the state of a sweep with this name. Null if there is none.</summary>
    public static State? FindOfSweep(string? name) =>
        OfSweeps.Where(state => state.Describe() == name).Cast<State?>().FirstOrDefault();

    /// <summary>Returns the state that users see: a running sweep is queued while all its trials wait for devices.</summary>
    public static State GetShownState(this SweepStatus status) =>
        status is { State: State.Running, Waiting.Length: > 0 } ? State.Queued : status.State;

    /// <summary>Returns true if a filter by state finds the sweep. The state queued also finds a running sweep of which some trials wait.</summary>
    public static bool IsListedAs(this SweepStatus status, State state) =>
        state == status.GetShownState()
        || (state == State.Queued && status is { State: State.Running, Counts.Queued: > 0 });

    /// <summary>Returns the reason that belongs to <see cref="GetShownState"/>.</summary>
    public static string GetShownReason(this SweepStatus status) =>
        status is { State: State.Running, Waiting.Length: > 0, IsUnavailable: false } ? status.Waiting : status.Reason;

    /// <summary>Returns the name of a state, for all messages, tables, pages and metrics.</summary>
    public static string Describe(this State state) =>
        state == State.CutShort ? "cut short" : state.ToString().ToLowerInvariant();

    /// <summary>Returns true if a sweep has failed only because trials have diverged. Resuming it would change nothing.</summary>
    public static bool HasDiverged(this SweepStatus status) =>
        status is { State: State.Failed, Counts: { Diverged: > 0 } counts } && counts.Diverged == counts.Failed;

    /// <summary>Returns the first line of a trial's reason. The traceback of a step may follow it.</summary>
    public static string Headline(string reason) => reason.Split('\n', 2)[0];

    /// <summary>Returns true if the sweep or trial has ended. Stopped and failed ones can be resumed.</summary>
    public static bool HasEnded(this State state) =>
        state is State.Stopped or State.CutShort or State.Succeeded or State.Failed;

    public static bool HasEnded(this Sweep sweep) => sweep.Status is { } status && status.State.HasEnded();
}
