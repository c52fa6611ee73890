using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>The numbers of workers that can share a trial's steps.</summary>
public static class WorkerCount
{
    /// <summary>Returns a value for <c>resources.workers</c>.</summary>
    public static Value Exactly(int workers) => Value.ForNumber(workers);

    /// <inheritdoc cref="Exactly"/>
    public static Value Between(int min, int max) => Value.ForList(Exactly(min), Exactly(max));

    /// <summary>Returns the resources as <c>divco run</c> reads them: without <c>workers</c>, only its shards limit a trial.</summary>
    public static Resources OpenIfAbsent(Resources resources) =>
        resources.Workers is null ? new(resources) { Workers = Between(1, SweepLimits.MaxWorkers) } : resources;

    /// <summary>Returns true for a range without a maximum of its own.</summary>
    public static bool IsOpen(Resources resources) => Read(resources) is (1, SweepLimits.MaxWorkers);

    public static bool IsRange(Resources resources) => Read(resources) is var (min, max) && min < max;

    /// <summary>Returns the fewest workers that a trial trains on.</summary>
    public static int FindLeast(Resources? resources) => Read(resources).Min;

    /// <summary>Returns the most workers that the user has asked for. A trial needs a shard for each.</summary>
    public static int FindAsked(Resources resources) => IsOpen(resources) ? 1 : Read(resources).Max;

    public static int CountShards(TrialSpec trial) =>
        Math.Max(1, trial.Shards?.Data ?? 1) * Math.Max(1, trial.Shards?.Negatives ?? 1);

    /// <summary>Returns the number of threads of each worker, and so the number of devices that it leases.</summary>
    public static int CountThreads(TrialSpec trial) => Math.Max(1, trial.Threads);

    /// <summary>Returns the most threads that a worker of a sweep can have.</summary>
    public static int FindMostThreads(SweepSpec spec) => (int)new FieldValues(spec).Integers("threads").Append(1).Max();

    /// <summary>Returns the most workers that a trial may get.</summary>
    public static int FindMost(Resources resources, TrialSpec trial) =>
        IsOpen(resources) ? CountShards(trial) : Read(resources).Max;

    /// <summary>Returns the trial of a sweep that has the most shards.</summary>
    /// <param name="complete">A <see cref="ResolvedSpec.Complete"/> spec.</param>
    public static TrialSpec FindWidest(SweepSpec complete) => new FieldValues(complete).Corners.MaxBy(CountShards)!;

    /// <summary>Returns the fewest workers that are as fast as so many. A step waits for the worker with the most shards, so 4 shards gain nothing from a third.</summary>
    public static int RoundDown(int workers, TrialSpec trial) => RoundDown(workers, CountShards(trial));

    /// <inheritdoc cref="RoundDown(int, TrialSpec)"/>
    public static int RoundDown(int workers, int shards)
    {
        var each = (shards + workers - 1) / workers;
        return (shards + each - 1) / each;
    }

    /// <summary>Returns the setting with which each trial of a sweep can use up to so many workers. Null if it has enough shards.</summary>
    /// <param name="complete">A <see cref="ResolvedSpec.Complete"/> spec.</param>
    public static string? SuggestMoreShards(SweepSpec complete, int workers)
    {
        var shards = FindWidest(complete).Shards;
        var most = Math.Min(workers, SweepLimits.MaxWorkers) / Math.Max(1, shards.Negatives);
        return most > shards.Data
            ? SuggestShards(complete, [.. Enumerable.Range(shards.Data + 1, most - shards.Data).Reverse()])
            : null;
    }

    /// <summary>Returns a setting such as "trial.shards.data: 4", with the first of these counts that divides every batch of a sweep.</summary>
    internal static string SuggestShards(SweepSpec spec, List<int> counts)
    {
        var space = new FieldValues(spec);
        var batches = space.ListBatchSizes();
        return counts.FindAll(count => batches.TrueForAll(batch => batch % count == 0)) is [var fitting, ..]
            ? $"trial.shards.data: {fitting}"
            : $"trial.shards.data: {counts[0]} with a multiple of {counts[0]} as batch_size";
    }

    /// <summary>Reads an absent value as one worker. So it does with an invalid one, which <see cref="SearchRules"/> reports.</summary>
    private static (int Min, int Max) Read(Resources? resources) =>
        FieldRule.CountOrRange.Read(resources?.Workers) ?? (1, 1);
}
