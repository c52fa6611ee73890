using DivCo.Api.V1;

namespace DivCo.Cluster.Results;

/// <summary>The view of a sweep that hasn't ended, and that no server trains.</summary>
internal static class InterruptedSweep
{
    /// <summary>Returns a copy in which the sweep and its queued and running trials are interrupted.</summary>
    public static Sweep Of(Sweep lastKnown)
    {
        var sweep = lastKnown.Clone();
        var status = sweep.Status;
        status.State = State.Interrupted;
        status.Reason = $"to continue, repeat its call, or run divco resume {sweep.Id}";
        status.Revision++; // open pages only load what has a new revision
        foreach (var trial in status.Trials.Where(IsLive))
        {
            trial.State = State.Interrupted;
            trial.Reason = string.Join("; ", trial.UnusualReasons);
            trial.Revision = status.Revision;
            trial.Waiting = "";
            trial.HasProblem = false;
            trial.Start = "";
            trial.Devices.Clear();
        }

        if (status.Counts is { } counts)
        {
            counts.Interrupted += counts.Queued + counts.Running;
            counts.Queued = 0;
            counts.Running = 0;
        }

        return sweep;
    }

    public static bool IsLive(Trial trial) => trial.State is State.Queued or State.Running;
}
