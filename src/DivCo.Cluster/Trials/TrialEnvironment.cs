using DivCo.Cluster.Devices;
using DivCo.Cluster.Storage;
using DivCo.Protocol;
using DivCo.Protocol.Rules;
using DivCo.Training.Checkpoints;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Everything that a trial reads and changes outside its record: the device pool, its workers and its checkpoints. This class makes no decisions.
/// </summary>
/// <param name="earlier">Finds results of earlier trials. Null on simulated devices.</param>
internal sealed class TrialEnvironment(
    TrialId id,
    Func<TrialId, CheckpointFolder> folderOf,
    ReuseSearch? earlier,
    IGrainFactory grains,
    ActiveSilos silos,
    TimeProvider time
)
{
    private readonly CheckpointFolder _checkpoints = folderOf(id);
    private readonly WorkerRoster _workers = new(grains, silos, time);
    private readonly ResumePoint _resume = new(folderOf(id));
    private readonly string _trial = id.ToString();
    private Dictionary<string, ReceivedReport> _reports = [];
    private LeaseExtension? _extension;
    private Lease? _seen;

    /// <summary>Message for users that names the checkpoints that can't be used, and the reasons. Empty if all are used.</summary>
    public string CheckpointWarning => _resume.Warning;

    private IDevicePoolGrain Pool => grains.GetGrain<IDevicePoolGrain>(0);

    /// <summary>Finds the checkpoints that are already in the trial's folder when the trial's record is created.</summary>
    public Task<FoundCheckpoints> FindCheckpoints(string trialHash) =>
        Task.Run(() => FoundCheckpoints.Find(_checkpoints, trialHash));

    /// <summary>
    /// Makes the next <see cref="Observe"/> poll the pool and the workers again. Otherwise, several decisions in a row share one poll.
    /// </summary>
    public void Refresh() => (_extension, _seen) = (null, null);

    public async Task<TrialView> Observe(TrialState state)
    {
        var (size, now) = (state.Order!.Size, time.GetUtcNow());
        if (await FindEarlier(state, device: null) is { } same)
        {
            return same;
        }

        var isFormed = state is { Phase: TrialPhase.Running, Quorum.Phase: not QuorumPhase.Halting };
        if (
            !isFormed
            && state is { Order.Stop: false }
            && !state.Phase.HasEnded()
            && await FindConflict(state) is { } conflict
        )
        {
            return new TrialView(null, conflict, null, now) { HasProblem = true };
        }

        if (state is { Phase: TrialPhase.Queued, Order.Stop: false })
        {
            var decision = await Pool.Acquire(
                _trial,
                size.Min,
                size.Max,
                state.Order.Resources.Priority,
                state.Order.AtOnce,
                state.WasInterrupted,
                state.Crashes.IsLastTry
            );
            if (decision.Lease is { } granted && await FindEarlier(state, granted.Devices[0]) is { } shorter)
            {
                return shorter;
            }

            var isAlone =
                decision.Lease is { Devices.Count: 1 } && size.Max == 1 && state.Quorum.Phase == QuorumPhase.Idle;
            return new TrialView(decision.Lease, decision.Reason, null, now)
            {
                HasProblem = decision.HasProblem,
                Alone = isAlone ? await FindDurableSource(state, decision.Lease!) : null,
            };
        }

        if (state.Phase != TrialPhase.Running)
        {
            return new TrialView(state.Lease, "", null, now);
        }

        _extension ??= await Pool.Extend(_trial, state.Lease!.Token, size.Max, state.Crashes.IsLastTry);
        if (_extension is not { Yield: false, Lease: { } lease })
        {
            return new TrialView(null, _extension.Reason, null, now);
        }

        if (lease.Token != state.Lease!.Token || !lease.Devices.SequenceEqual(state.Lease.Devices))
        {
            return new TrialView(lease, _extension.Reason, null, now);
        }

        if (!ReferenceEquals(_seen, state.Lease))
        {
            _reports = await _workers.Poll(_trial, state);
            _seen = state.Lease;
        }

        return new TrialView(lease, _extension.Reason, await BuildQuorumView(state, _extension), now)
        {
            MakeRoomFor = _extension.MakeRoomFor,
        };
    }

    /// <summary>Searches for results of an earlier trial that this one can reuse. Null if the trial has to train.</summary>
    /// <param name="device">One of the devices on which the trial would train now. Null if the trial has no devices yet.</param>
    private async Task<TrialView?> FindEarlier(TrialState state, Device? device)
    {
        if (earlier is null || !TrialLifecycle.MayReuseResults(state))
        {
            return null;
        }

        var (hasEnded, results) = await earlier.Find(state, device);
        return hasEnded && results is null
            ? null
            : new TrialView(
                null,
                "reads its data to check whether an earlier trial has the same results",
                null,
                time.GetUtcNow()
            )
            {
                Reused = results,
            };
    }

    /// <summary>Carries out a decision that was already saved.</summary>
    /// <param name="lease">The lease before the decision.</param>
    /// <returns>True if a worker reported something new, so that the trial can make its next decision immediately.</returns>
    public async Task<bool> Execute(TrialDecision decision, Lease? lease)
    {
        await _workers.Dismiss(_trial, decision.Dismiss);
        if (decision.LeavesPool)
        {
            await Pool.Release(_trial, lease?.Token ?? 0);
        }
        else if (decision.Dismiss.Count > 0)
        {
            await Pool.Shrink(_trial, lease!.Token, [.. decision.Dismiss.Select(device => device.Id)]);
        }

        return decision.Commands.Count > 0
            && await _workers.SendCommands(_trial, decision.State, decision.Commands, _reports);
    }

    /// <summary>Copies the other trial's checkpoint from which this trial starts.</summary>
    private CheckpointEntry CopyOrigin(TrialOrder order, TrialOrigin origin) =>
        CheckpointEntry.From(
            _checkpoints.CopyFrom(
                folderOf(new TrialId(id.Sweep, origin.Trial)),
                origin.Checkpoint,
                origin.TrialHash,
                new CheckpointFacts(
                    _trial,
                    order.TrialHash,
                    Epoch: 0,
                    "",
                    new Dictionary<string, double>(),
                    TrialFile.Write(order.Trial)
                )
            )
        );

    /// <summary>
    /// Returns a message if a user has to decide how the trial continues, for example because its
    /// newest checkpoint can't be continued exactly. Null if the trial can continue by itself.
    /// </summary>
    private async Task<string?> FindConflict(TrialState state)
    {
        var order = state.Order!;
        return
            order.Origin is { } origin
            && state.Proposals.Count + order.Checkpoints.Count == 0
            && !folderOf(new TrialId(id.Sweep, origin.Trial)).ListNames().Contains(origin.Checkpoint)
            ? $"waiting: {origin.Checkpoint} of trial {origin.Trial}, from which this trial starts, is gone; stop this trial and add another: divco add {id.Sweep} --from {origin.Trial}"
            : await _resume.FindConflict(ListCheckpointsNewestFirst(state), order.TrialHash, order.Inexact);
    }

    /// <summary>Lists the checkpoints that the trial can continue from, newest first.</summary>
    private static List<CheckpointEntry> ListCheckpointsNewestFirst(TrialState state)
    {
        List<CheckpointEntry> own =
        [
            .. state.Proposals.Reverse().Where(entry => !entry.HasOnlyMetrics),
            .. state.Order!.Checkpoints,
        ];
        return TrialLifecycle.IsAtStart(state) ? [state.Start!, .. own] : own;
    }

    private async Task<QuorumView> BuildQuorumView(TrialState state, LeaseExtension extension)
    {
        var lease = state.Lease!;
        var lost = extension
            .Lost.Concat(lease.Devices.Where(device => !silos.Contains(device.Silo)).Select(device => device.Id))
            .ToHashSet();

        // Look for an intact checkpoint only while members are chosen. At other times, none is needed.
        var durable =
            state.Quorum.Phase == QuorumPhase.Halting ? await FindDurableSource(state, lease) : QuorumSource.Beginning;
        return new QuorumView(lease.Devices, lost, _reports, durable, state.Order!.Stop, time.GetUtcNow());
    }

    /// <summary>
    /// Returns the training state to use if no worker is left. That's the newest intact checkpoint. Without
    /// one, it's the other trial's checkpoint from which this trial started, or else the untrained state.
    /// </summary>
    private async Task<QuorumSource> FindDurableSource(TrialState state, Lease lease)
    {
        var order = state.Order!;
        var checkpoint = await _resume.Find(
            ListCheckpointsNewestFirst(state),
            order.TrialHash,
            order.Inexact ? null : lease.Devices[0].HardwareClass
        );
        checkpoint ??= order.Origin is { } origin ? await Task.Run(() => CopyOrigin(order, origin)) : null;
        return checkpoint is null
            ? QuorumSource.Beginning
            : QuorumSource.FromCheckpoint(checkpoint, Tasks.UpdatesPerStep(order.Trial));
    }
}
