using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Options;

/// <summary>Divides the devices of a machine among server processes.</summary>
internal static class DeviceAssignment
{
    /// <summary>Returns a spec with its defaults, as the servers of <c>divco run</c> will train it. Don't submit the result.</summary>
    public static SweepSpec Complete(ResolvedSpec spec)
    {
        var complete = spec.Complete.Clone();
        complete.Resources = WorkerCount.OpenIfAbsent(complete.Resources);
        return complete;
    }

    /// <summary>
    /// Returns the number of devices to use for a sweep: enough for all trials that train at the same time, but not more than the machine has. If the
    /// machine has too few for a single trial, returns the number that this trial needs.
    /// </summary>
    public static int CountUsable(int workers, int concurrentTrials, int devices) =>
        (int)Math.Min(Math.Min((long)workers * concurrentTrials, Math.Max(devices, workers)), DeviceChoice.MaxDevices);

    /// <summary>Returns the number of devices that <c>divco run</c> uses for a sweep if the user doesn't name any.</summary>
    /// <param name="spec">Output of <see cref="Complete"/>.</param>
    /// <param name="devices">Number of devices that the machine has.</param>
    public static int CountUsable(SweepSpec spec, int devices)
    {
        var threads = WorkerCount.FindMostThreads(spec);
        var fitting = devices / threads;
        var workers = Math.Max(WorkerCount.FindLeast(spec.Resources), Math.Min(CountMostWorkers(spec), fitting));
        return Math.Min(CountUsable(workers, CountConcurrent(spec), fitting) * threads, DeviceChoice.MaxDevices);
    }

    /// <param name="spec">Output of <see cref="Complete"/>.</param>
    public static int CountMostWorkers(SweepSpec spec) =>
        WorkerCount.FindMost(spec.Resources, WorkerCount.FindWidest(spec));

    /// <summary>Returns the number of a sweep's workers that fit on servers with these devices.</summary>
    public static int CountFitting(SweepSpec spec, IEnumerable<DeviceChoice> servers)
    {
        var threads = WorkerCount.FindMostThreads(spec);
        return servers.Sum(server => threads == 1 ? server.Count : server.Threads / threads);
    }

    /// <summary>Returns why no server has the cores for a worker's threads, with the fix. Null if one has.</summary>
    public static string? ExplainMissingCores(SweepSpec spec, IReadOnlyList<DeviceChoice> servers)
    {
        var threads = WorkerCount.FindMostThreads(spec);
        var cores = servers.Max(server => server.Threads);
        if (threads == 1 || threads <= cores)
        {
            return null;
        }

        return servers.All(server => server.Gpus.Count > 0)
            ? $"trial.threads: {threads} is only for CPUs, but this sweep would train on GPUs; remove it, or use devices=\"cpu\" (--devices cpu)"
            : $"trial.threads: a worker needs {threads} cores of one server, but gets at most {cores}; use fewer threads, which changes the weights, "
                + $"or devices=\"cpu:{threads}\" (--devices cpu:{threads}), which is slow if the machine has fewer cores";
    }

    /// <summary>Returns how many devices a sweep uses, and the settings that would use more. Null if there are no such settings.</summary>
    /// <param name="spec">Output of <see cref="Complete"/>.</param>
    public static string? ExplainIdle(SweepSpec spec, IReadOnlyList<DeviceChoice> servers)
    {
        var devices = servers.Sum(server => server.Count);
        var usable = CountUsable(spec, devices);
        if (usable >= Math.Min(devices, DeviceChoice.MaxDevices))
        {
            return null;
        }

        List<string> settings = [];
        var trials = CountConcurrent(spec);
        var cores = servers.Min(server => server.Threads);
        var workersOfServer = (((long)trials * CountMostWorkers(spec)) + servers.Count - 1) / servers.Count;
        if (cores / workersOfServer > WorkerCount.FindMostThreads(spec))
        {
            settings.Add($"trial.threads: {cores / workersOfServer}");
        }

        // If the user has set the workers, more shards wouldn't bring more.
        var workersOfTrial = (CountFitting(spec, servers) + trials - 1) / trials;
        if (WorkerCount.IsOpen(spec.Resources) && WorkerCount.SuggestMoreShards(spec, workersOfTrial) is { } shards)
        {
            settings.Add(shards);
        }

        var kind = cores > 0 ? "cores, because a CPU device is one thread" : "devices";
        var other = trials < TrialCount.Maximum(spec) ? "raise limits.max_concurrent, or " : "";
        return settings.Count == 0
            ? null
            : $"using at most {usable} of {devices} {kind}; to use more, {other}set {string.Join(" or ", settings)}, which changes the weights";
    }

    /// <summary>
    /// Gives each process the same number of devices, so that all processes together have at least <paramref name="count"/>. Processes only share a
    /// GPU if the machine has too few.
    /// </summary>
    /// <param name="threads">The devices that one worker takes. They stay in one process.</param>
    public static IReadOnlyList<DeviceChoice> Assign(DeviceChoice machine, int count, int processes, int threads = 1)
    {
        var workers = Math.Max(1, ((count / threads) + processes - 1) / processes);
        return Assign(machine, Enumerable.Repeat(workers * threads, processes));
    }

    /// <param name="machine">The devices to divide.</param>
    /// <param name="counts">Number of devices for each process.</param>
    public static IReadOnlyList<DeviceChoice> Assign(DeviceChoice machine, IEnumerable<int> counts)
    {
        var assigned = new List<DeviceChoice>();
        var taken = 0;
        foreach (var count in counts)
        {
            assigned.Add(machine.Take(count, taken));
            taken += count;
        }

        return assigned;
    }

    /// <summary>Returns the most trials of a sweep that can train at the same time.</summary>
    public static int CountConcurrent(SweepSpec spec) => Math.Min(spec.Limits.MaxConcurrent, TrialCount.Maximum(spec));
}
