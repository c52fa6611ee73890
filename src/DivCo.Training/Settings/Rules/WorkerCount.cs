using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Training.Settings;

/// <summary>The numbers of workers that can share a trial's steps.</summary>
public static class WorkerCount
{
    /// <summary>Returns true if a user has left the number of workers open, so that <c>divco run</c> lets the trials grow.</summary>
    /// <param name="given">A spec without its defaults.</param>
    public static bool IsOpen(SweepSpec given) =>
        given.Resources is null or { HasWorkers: false, Elastic: null, HasGrow: false };

    public static int CountShards(TrialSpec trial) =>
        Math.Max(1, trial.Shards?.Data ?? 1) * Math.Max(1, trial.Shards?.Negatives ?? 1);

    /// <summary>Returns the most workers that a trial may get.</summary>
    public static int FindMost(Resources resources, TrialSpec trial) =>
        resources.Elastic?.Max ?? (resources.Grow ? CountShards(trial) : resources.Workers);

    /// <summary>Returns the trial of a sweep that has the most shards.</summary>
    /// <param name="complete">Output of <see cref="SweepDefaults.Apply"/>.</param>
    public static TrialSpec FindWidest(SweepSpec complete) => new FieldValues(complete).Corners.MaxBy(CountShards)!;

    /// <summary>Returns the fewest workers that are as fast as so many. A step waits for the worker with the most shards, so 4 shards gain nothing from a third.</summary>
    public static int RoundDown(int workers, TrialSpec trial)
    {
        var shards = CountShards(trial);
        var each = (shards + workers - 1) / workers;
        return (shards + each - 1) / each;
    }

    /// <summary>Returns why a trial's shards leave devices idle, and the setting that lifts the limit.</summary>
    /// <param name="spec">A sweep with its defaults.</param>
    /// <param name="workers">The number of workers that each trial could have. It's more than its shards.</param>
    public static string ExplainLimit(SweepSpec spec, int workers)
    {
        var widest = FindWidest(spec);
        var present = widest.Shards?.Data ?? 1;
        var most = Math.Max(present + 1, workers / Math.Max(1, widest.Shards?.Negatives ?? 1));
        var setting = SuggestShards(spec, [.. Enumerable.Range(present + 1, most - present).Reverse()]);
        return $"a step has only {CountText.Format(CountShards(widest), "shard")} to share; to use more devices, set {setting}, which changes the weights";
    }

    /// <summary>Returns a setting such as "trial.shards.data: 4", with the first of these counts that divides every batch of a sweep.</summary>
    internal static string SuggestShards(SweepSpec spec, List<int> counts)
    {
        var batches = new FieldValues(spec).ListBatchSizes();
        return counts.FindAll(count => batches.TrueForAll(batch => batch % count == 0)) is [var fitting, ..]
            ? $"trial.shards.data: {fitting}"
            : $"trial.shards.data: {counts[0]} with a multiple of {counts[0]} as batch_size";
    }
}
