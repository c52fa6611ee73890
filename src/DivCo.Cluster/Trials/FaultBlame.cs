using DivCo.Cluster.Devices;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Pure functions that decide whether a trial or its device has caused a fault. The trial moves to another device at once. The device's server
/// restarts, or for a step in Python only the device, and tests it. If it fails, the trial is cleared. If it passes, <see cref="CrashLimit"/> or <see cref="RetryLimit"/> counts the fault.
/// </summary>
internal static class FaultBlame
{
    /// <summary>
    /// Number of faults without progress, after which they count for the trial without proof. Otherwise, it could restart servers for ever:
    /// for example, the other programs on its GPU may be its own workers.
    /// </summary>
    public const int MaxExcuses = 12;

    /// <summary>Records a fault that a worker reports.</summary>
    /// <returns>
    /// The new state, and whether the fault counts against the device. That holds only for the trial's first fault
    /// since its last progress, and for further hangs on the same device. So one trial can't get all devices quarantined.
    /// </returns>
    public static (TrialState State, bool BlamesDevice) Record(TrialState state, DeviceFault fault)
    {
        if (state.Order is null || state.Phase.HasEnded())
        {
            return (state, true);
        }

        var before = ForgetAfterProgress(state);
        var isNew = fault.Epoch > before.Epoch; // the workers of a quorum often fail together
        var faults = before with
        {
            Count = before.Count + (isNew ? 1 : 0),
            Epoch = Math.Max(before.Epoch, fault.Epoch),
            Updates = CrashLimit.CountKeptUpdates(state),
            Needs = before.Needs with { Suspects = [.. before.Needs.Suspects.Union([fault.Device.Id])] },
        };
        if (fault.Kind != DeviceFaultKind.Crowded)
        {
            faults = faults with
            {
                Open = [.. faults.Open, fault with { WasAlone = state.Lease?.IsExclusive == true }],
            };
        }
        else if (faults.Count > MaxExcuses)
        {
            state = ShortageLimit.Count(state, fault.Epoch, fault.Cause);
        }
        else
        {
            faults = LearnNeed(faults, fault);
        }

        var watched = state.Crashes.Watched.Where(device => !faults.Explain(device));
        var next = state.AddIncident(fault.Cause) with
        {
            Faults = faults,
            Crashes = state.Crashes with { Watched = [.. watched] },
        };
        var isFirstDevice = faults.Needs.Suspects[0] == fault.Device.Id;
        return (next, isFirstDevice && (faults.Count <= 1 || fault.Kind == DeviceFaultKind.Hang));
    }

    /// <summary>Returns the decision that closes the faults of one quorum, or forgets faults after progress. Null if there is nothing to decide.</summary>
    public static TrialDecision? Check(TrialState state, TrialView view)
    {
        if (state.Phase.HasEnded())
        {
            return null;
        }

        var faults = ForgetAfterProgress(state);
        foreach (var quorum in faults.Open.GroupBy(fault => fault.Epoch))
        {
            var tests = quorum.Select(fault => FindAfterRestart(fault.Device, view)).ToList();
            var rest = faults with { Open = [.. faults.Open.Except(quorum)] };
            if (faults.Count > MaxExcuses || tests.TrueForAll(device => device is { IsUntested: false }))
            {
                var blamed = rest with { Hangs = rest.Hangs + (quorum.First().Kind == DeviceFaultKind.Hang ? 1 : 0) };
                return new(Count(state with { Faults = blamed }, quorum.First(), view), "");
            }

            if (tests.Exists(device => device is { IsUntested: true }))
            {
                return new(state with { Faults = rest }, "");
            }
        }

        return ReferenceEquals(faults, state.Faults) ? null : new(state with { Faults = faults }, "");
    }

    private static TrialState Count(TrialState state, DeviceFault fault, TrialView view) =>
        fault.InChild is { } failure
            ? RetryLimit.Count(state, failure, view.Now)
            : CrashLimit.CountFault(state, fault, view);

    private static Device? FindAfterRestart(Device faulty, TrialView view) =>
        view.Announced.FirstOrDefault(device => device.Id == faulty.Id && device.Incarnation != faulty.Incarnation);

    /// <summary>Asks for a quarter more memory than the trial had, unless it can still save some by itself.</summary>
    private static DeviceFaults LearnNeed(DeviceFaults faults, DeviceFault fault)
    {
        var room = fault.WasFrugal ? (fault.Device.MemoryBytes - fault.Device.TakenBytes) / 4 * 5 : 0;
        return faults with
        {
            WasCrowded = true,
            Needs = faults.Needs with { RoomBytes = Math.Max(faults.Needs.RoomBytes, room) },
        };
    }

    /// <summary>Keeps a fault while the trial still has its device, because the end of that process must not count as a crash.</summary>
    private static DeviceFaults ForgetAfterProgress(TrialState state)
    {
        var faults = state.Faults;
        if (
            faults.Count == 0
            || CrashLimit.CountKeptUpdates(state) <= faults.Updates
            || state.Lease?.Devices.Any(faults.Explain) == true
        )
        {
            return faults;
        }

        return faults with
        {
            Count = 0,
            Open = [],
            Needs = faults.Needs with { Suspects = [] },
        };
    }
}

/// <summary>The faults that a trial has met on its devices in its current run.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record DeviceFaults
{
    /// <summary>Number of quorums that have met a fault since the trial last made progress.</summary>
    public int Count { get; init; }

    /// <summary>The quorum epoch of the last fault.</summary>
    public uint Epoch { get; init; }

    /// <summary>The trial's progress at the last fault, in updates.</summary>
    public long Updates { get; init; }

    /// <summary>The errors and hangs whose devices haven't been tested since.</summary>
    public IReadOnlyList<DeviceFault> Open { get; init; } = [];

    /// <summary>Number of hangs on devices that passed their test. They may have been slow steps, so the trial gets more time.</summary>
    public int Hangs { get; init; }

    /// <summary>True if other programs have taken memory that the trial needed.</summary>
    public bool WasCrowded { get; init; }

    public DeviceNeeds Needs { get; init; } = DeviceNeeds.None;

    /// <summary>Returns true if a device restarts because of one of these faults.</summary>
    internal bool Explain(Device device) => Open.Any(fault => fault.Restarts(device));
}
