using DivCo.Cluster.Devices;
using DivCo.Training.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Pure functions that end a trial whose servers keep crashing while it makes no progress. A crash hits all trials on a server,
/// and nobody knows which one caused it. So a trial has its servers to itself for its last try, and only that try can make it fail.
/// </summary>
internal static class CrashLimit
{
    public const int MaxCrashes = 3;

    /// <summary>Returns the decision that counts a new crash, or that delays the last try. Null if the trial can go on.</summary>
    public static TrialDecision? Check(TrialState state, TrialView view)
    {
        if (view.Lease is not { } lease || state.Phase.HasEnded())
        {
            return null;
        }

        if (state.Crashes.Watched.FirstOrDefault(device => IsDown(device, lease, view.Quorum)) is { } down)
        {
            var counted = CountCrash(state, view, down.Silo);
            if (counted.Phase != TrialPhase.Failed || down.Driver == "")
            {
                return new(counted, "");
            }

            // On a broken GPU, libtorch may abort before the worker can report. So the trial only fails once its GPUs have passed their tests.
            foreach (var gpu in state.Crashes.Watched.Where(device => device.Silo == down.Silo))
            {
                var fault = new DeviceFault(
                    gpu,
                    state.Quorum.Epoch,
                    DeviceFaultKind.Error,
                    $"the process of {gpu.Id} has ended"
                );
                state = FaultBlame.Record(state, fault).State;
            }

            return new(state, "");
        }

        if (state is not { Phase: TrialPhase.Running, Crashes.IsLastTry: true } || lease.IsExclusive)
        {
            return null;
        }

        const string Waiting = $"waiting for {DeviceWait.OwnServer}";
        return view.PauseReason is null
            ? new(state, Waiting) { IsWaiting = true }
            : new(state, "")
            {
                LeavesPool = true,
                KeepsPlace = true,
                Done = TrialLifecycle.Requeue(state, Waiting),
            };
    }

    /// <summary>Adds to a decision which servers work for the trial now, and forgets the crashes if the trial has made progress.</summary>
    public static TrialDecision Track(TrialDecision decision, TrialView view)
    {
        var state = decision.Done ?? decision.State;
        if (state.Phase.HasEnded())
        {
            return decision;
        }

        var crashes = ForgetAfterProgress(state);
        var working = view.Quorum is { } quorum ? FindWorking(crashes, quorum) : crashes.Watched;
        var watched = working.Except(decision.Dismiss).Where(device => !state.Faults.Explain(device)).ToList();
        if (!watched.SequenceEqual(crashes.Watched))
        {
            crashes = crashes with { Watched = watched };
        }

        return crashes == state.Crashes ? decision : decision with { Done = state with { Crashes = crashes } };
    }

    /// <summary>Counts the restart after a fault as a crash, because the device has passed its test.</summary>
    public static TrialState CountFault(TrialState state, DeviceFault fault, TrialView view) =>
        CountCrash(state, view, fault.Device.Silo, $": {fault.Cause}", fault.WasAlone);

    private static bool IsDown(Device watched, Lease lease, QuorumView? quorum) =>
        quorum?.Lost.Contains(watched.Id) == true
        || lease.Devices.Any(device => device.Silo == watched.Silo && device.GetProcess() != watched.GetProcess())
        || lease.Devices.Any(device => device.Id == watched.Id && device.Incarnation != watched.Incarnation);

    /// <param name="cause">Empty, or a colon and the cause.</param>
    /// <param name="wasAlone">False if another trial may have caused the crash, so that it must not be the last one.</param>
    private static TrialState CountCrash(
        TrialState state,
        TrialView view,
        string server,
        string cause = "",
        bool wasAlone = true
    )
    {
        var count = Math.Min(ForgetAfterProgress(state).Count + 1, wasAlone ? MaxCrashes : MaxCrashes - 1);
        var lease = view.Lease ?? state.Lease;
        state = state with
        {
            Crashes = new ServerCrashes
            {
                Count = count,
                Updates = CountKeptUpdates(state),
                Last = view.Now,
            },
        };
        if (count < MaxCrashes)
        {
            return state.AddIncident($"its server {server} went down (crash {count} since its last progress){cause}");
        }

        return state with
        {
            Phase = TrialPhase.Failed,
            Lease = lease,
            Reason =
                $"its server crashed {MaxCrashes} times without progress in between, the last time while {server} ran no other trial{cause}; "
                + "check its networks, its need for memory and the server's log; "
                + $"its checkpoints are kept, and 'divco resume {lease?.TrialId ?? "TRIAL"}' tries again",
        };
    }

    /// <summary>
    /// Returns the devices whose workers have answered since the last crash, except those that are shutting down.
    /// An older answer may come from a server that died in that crash too, and one crash must count only once.
    /// </summary>
    private static IEnumerable<Device> FindWorking(ServerCrashes crashes, QuorumView view) =>
        from device in view.GetPresentDevices()
        let answer = view.FindReport(device)
        where answer?.Report.Leaving != true && (crashes.Watched.Contains(device) || answer?.At > crashes.Last)
        select device;

    private static ServerCrashes ForgetAfterProgress(TrialState state) =>
        state.Crashes.Count > 0 && CountKeptUpdates(state) > state.Crashes.Updates
            ? state.Crashes with
            {
                Count = 0,
            }
            : state.Crashes;

    /// <summary>
    /// Counts the updates in the newest checkpoint, or in the state that the last quorum started from.
    /// Later updates are no progress: a trial that always crashes at step 50 trains 49 steps in each try.
    /// </summary>
    public static long CountKeptUpdates(TrialState state)
    {
        var step = state.Proposals.Concat(state.Order!.Checkpoints).Max(checkpoint => (long?)checkpoint.Step) ?? 0;
        return Math.Max(step * Tasks.UpdatesPerStep(state.Order.Trial), state.Quorum.Source?.Commit.Updates ?? 0);
    }
}

/// <summary>The crashes of a trial's servers since the trial last made progress.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record ServerCrashes
{
    public int Count { get; init; }

    /// <summary>The trial's progress at the last crash, in updates.</summary>
    public long Updates { get; init; }

    /// <summary>When the trial noticed the last crash.</summary>
    public DateTimeOffset Last { get; init; }

    /// <summary>The devices that work for the trial. They are stored, because a crash may also end the trial's grain.</summary>
    public IReadOnlyList<Device> Watched { get; init; } = [];

    /// <summary>True if the next crash makes the trial fail. The trial then needs servers that no other trial uses.</summary>
    internal bool IsLastTry => Count == CrashLimit.MaxCrashes - 1;
}
