using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;

namespace DivCo.Cli.Options;

/// <summary>Divides the devices of a machine among server processes.</summary>
internal static class DeviceAssignment
{
    /// <summary>Returns a spec with its defaults, as the servers of <c>divco run</c> will train it. Don't submit the result.</summary>
    public static SweepSpec Complete(SweepSpec given)
    {
        var complete = SweepDefaults.Apply(given);
        complete.Resources.Grow |= WorkerCount.IsOpen(given);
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
        var workers = Math.Max(spec.Resources.Workers, Math.Min(CountMostWorkers(spec), devices));
        return CountUsable(workers, Math.Min(spec.Limits.MaxConcurrent, TrialCount.Maximum(spec)), devices);
    }

    /// <param name="spec">Output of <see cref="Complete"/>.</param>
    public static int CountMostWorkers(SweepSpec spec) =>
        WorkerCount.FindMost(spec.Resources, WorkerCount.FindWidest(spec));

    /// <summary>Returns why growing trials can't use all devices. Null if they can, or if the user has set the workers.</summary>
    /// <param name="spec">Output of <see cref="Complete"/>.</param>
    public static string? ExplainIdle(SweepSpec spec, int devices)
    {
        var usable = CountUsable(spec, devices);
        if (spec.Resources is not { Grow: true, Elastic: null } || usable >= Math.Min(devices, DeviceChoice.MaxDevices))
        {
            return null;
        }

        var trials = TrialCount.Maximum(spec);
        var limit = WorkerCount.ExplainLimit(spec, devices / Math.Min(spec.Limits.MaxConcurrent, trials));
        var other = spec.Limits.MaxConcurrent < trials ? ", or raise limits.max_concurrent" : "";
        return $"using at most {usable} of {devices} devices, because {limit}{other}";
    }

    /// <summary>
    /// Gives each process the same number of devices, so that all processes together have at least <paramref name="count"/>. Processes only share a
    /// GPU if the machine has too few.
    /// </summary>
    public static IReadOnlyList<DeviceChoice> Assign(DeviceChoice machine, int count, int processes) =>
        Assign(machine, Enumerable.Repeat(Math.Max(1, (count + processes - 1) / processes), processes));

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
}
