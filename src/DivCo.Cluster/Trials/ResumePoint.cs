using DivCo.Cluster.Devices;
using DivCo.Engine.Checkpoints;
using DivCo.Platform;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>
/// The checkpoint from which a trial continues if no worker has a newer state, or the reason why the trial can't continue. The trial's
/// folder decides this, because its record may be missing or old. The functions are pure; <see cref="CheckpointScan"/> reads the folder.
/// </summary>
/// <param name="Checkpoint">Null if the trial starts at step 0, or from its source.</param>
internal sealed record ResumePoint(CheckpointEntry? Checkpoint)
{
    /// <summary>The hardware class that the trial's devices must have. Null if any class will do.</summary>
    public string? HardwareClass { get; private init; }

    /// <summary>Why the trial has to wait, as shown to users. Null if it can continue.</summary>
    public string? Problem { get; private init; }

    /// <summary>The decision that a user has to make to end the <see cref="Problem"/>.</summary>
    public TrialConflict Conflict { get; private init; }

    /// <summary>Returns true if the trial may soon choose the state from which it trains, and so has to read its folder.</summary>
    public static bool IsNeeded(TrialState state) =>
        state
            is { Phase: TrialPhase.Queued }
                or { Phase: TrialPhase.Running, Quorum.Phase: QuorumPhase.Idle or QuorumPhase.Halting };

    /// <summary>
    /// Brings a trial's record up to date with its folder. Adds the checkpoints that are newer than all known
    /// ones, and raises the quorum epoch above every epoch on disk. Returns the same object if nothing is new.
    /// </summary>
    public static TrialState Adopt(TrialState state, FoundCheckpoints found, DateTimeOffset now)
    {
        var known = state.GetKnownCheckpoints();
        var news = CheckpointEntry
            .ToHistory(found.Intact)
            .Where(entry => entry.Step <= state.Order!.Trial.Steps && !entry.IsStale(known))
            .ToList();
        state = news.Aggregate(state, TrialLifecycle.AddProposal);

        // While workers halt, the epoch is already that of the next quorum. Otherwise, it's that of the last one.
        var quorum = state.Quorum;
        var last = quorum.Phase == QuorumPhase.Halting ? quorum.Epoch - 1 : quorum.Epoch;
        if (found.HighestEpoch <= last)
        {
            return state;
        }

        // The folder has work of a quorum that the record doesn't know. So the record's own quorum, if any, is over.
        return state with
        {
            Quorum =
                quorum.Phase == QuorumPhase.Idle
                    ? quorum with
                    {
                        Epoch = found.HighestEpoch,
                    }
                    : quorum with
                    {
                        Epoch = found.HighestEpoch + 1,
                        Phase = QuorumPhase.Halting,
                        Since = now,
                    },
        };
    }

    /// <summary>Chooses the intact checkpoint with the highest epoch and step that isn't beyond the trial's last step.</summary>
    public static ResumePoint Choose(TrialState state, FoundCheckpoints found)
    {
        var order = state.Order!;
        if (found.Unusable.FirstOrDefault(one => one.Fault == CheckpointFault.Storage) is { } unreadable)
        {
            return Wait(TrialConflict.None, $"{unreadable.Name} {unreadable.Reason}; continues when possible");
        }

        var newest = found
            .Intact.Where(entry => entry.Step <= order.Trial.Steps)
            .MaxBy(entry => (entry.Epoch, entry.Step));
        if (newest is null && FindLostWork(state, found) is { } lost)
        {
            return Wait(
                TrialConflict.Unusable,
                $"{lost}; to go on without this trial, stop it and run divco delete on it"
            );
        }

        return new ResumePoint(newest) { HardwareClass = newest?.HardwareClass };
    }

    /// <summary>Checks that the trial can continue exactly on the hardware class that it has, or that the pool offers instead of its own.</summary>
    /// <param name="offered">Null if the trial has no devices, and only waits for its turn.</param>
    public ResumePoint On(string? offered, TrialOrder order) =>
        HardwareClass is null || offered is null || offered == HardwareClass || order.Inexact
            ? this
            : WaitUnlessInexact(
                $"{Checkpoint!.Name} was trained on another hardware class ({Subtract(HardwareClass, offered)}) "
                    + $"than the available devices have ({Subtract(offered, HardwareClass)}); "
                    + "to continue exactly, use the same kind of processor or GPU, and the same software"
                    + AdviseInstructions(HardwareClass, offered)
            );

    /// <summary>Returns the trial's request for devices.</summary>
    public DeviceRequest CreateRequest(string trialId, TrialState state) =>
        state.CreateRequest(trialId) with
        {
            HardwareClass = HardwareClass,
            AcceptsOtherClass = state.Order!.Inexact,
        };

    /// <summary>Returns the view of a queued trial, given the pool's answer to its request.</summary>
    public TrialView CreateView(TrialState state, PoolAnswer answer, DateTimeOffset now)
    {
        var order = state.Order!;
        if (On(answer.Lease?.GetClass() ?? answer.Wait?.OtherClass, order) is { Problem: not null } blocked)
        {
            return TrialView.Blocked(blocked, now);
        }

        var isAlone =
            answer.Lease is { Devices.Count: 1 } && state.Size.Max == 1 && state.Quorum.Phase == QuorumPhase.Idle;
        return TrialView.Create(answer, null, now) with { Alone = isAlone ? ToSource(order) : null };
    }

    public QuorumSource ToSource(TrialOrder order) =>
        Checkpoint is null
            ? QuorumSource.StartOf(order.Trial)
            : QuorumSource.FromCheckpoint(Checkpoint, TaskKinds.UpdatesPerStep(order.Trial));

    /// <summary>Describes the training that a new start would repeat, although a user might still recover it. Null if there is none.</summary>
    private static string? FindLostWork(TrialState state, FoundCheckpoints found)
    {
        if (found.Unusable is [var unusable, ..])
        {
            return $"none of its checkpoints can be used; {unusable.Name} {unusable.Reason}; if you have a copy, restore it";
        }

        var last = state.GetKnownCheckpoints().MaxBy(entry => (entry.Epoch, entry.Step));
        return last is not null
            ? $"the trial has trained {last.Step} steps, but its folder has none of its checkpoints; if you moved them, move them back"
            : null;
    }

    private static ResumePoint Wait(TrialConflict conflict, string problem) =>
        new(Checkpoint: null) { Conflict = conflict, Problem = problem };

    private static ResumePoint WaitUnlessInexact(string problem) =>
        Wait(
            TrialConflict.NotExact,
            $"{problem}; to continue from it with weights that can't be reproduced bit for bit, run divco resume SWEEP --inexact, or add inexact=True (--inexact) to your call"
        );

    private static string AdviseInstructions(string needed, string offered) =>
        CpuInstructions.FindIn(needed) is { } name && CpuInstructions.FindIn(offered) is { } other && name != other
            ? $", started with {CpuInstructions.Variable}={name}"
            : "";

    /// <summary>Returns the parts of a hardware class that another one lacks.</summary>
    private static string Subtract(string hardwareClass, string other) =>
        string.Join("; ", hardwareClass.Split("; ").Except(other.Split("; ")).DefaultIfEmpty(hardwareClass));
}
