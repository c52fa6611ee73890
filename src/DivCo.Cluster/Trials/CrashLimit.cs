using DivCo.Cluster.Devices;
using DivCo.Sweeps.Settings;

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
            return new(CountCrash(state, view, down.Silo), "");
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
        var watched = working.Except(decision.Dismiss).ToList();
        if (!watched.SequenceEqual(crashes.Watched))
        {
            crashes = crashes with { Watched = watched };
        }

        return crashes == state.Crashes ? decision : decision with { Done = state with { Crashes = crashes } };
    }

    private static bool IsDown(Device watched, Lease lease, QuorumView? quorum) =>
        quorum?.Lost.Contains(watched.Id) == true
        || lease.Devices.Any(device => device.Silo == watched.Silo && device.GetProcess() != watched.GetProcess())
        || lease.Devices.Any(device => device.Id == watched.Id && device.Incarnation != watched.Incarnation);

    private static TrialState CountCrash(TrialState state, TrialView view, string server)
    {
        var count = Math.Min(ForgetAfterProgress(state).Count + 1, MaxCrashes);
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
            return state.AddIncident($"its server {server} went down (crash {count} since its last progress)");
        }

        return state with
        {
            Phase = TrialPhase.Failed,
            Lease = lease,
            Reason =
                $"its server crashed {MaxCrashes} times without progress in between, the last time while {server} ran no other trial; "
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
        return Math.Max(step * TaskKinds.UpdatesPerStep(state.Order.Trial), state.Quorum.Source?.Commit.Updates ?? 0);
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
