using DivCo.Cluster.Devices;
using DivCo.Cluster.Storage;
using DivCo.Formats;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Everything that a trial reads and changes outside its record: the device pool, its workers and its checkpoints. This class makes no decisions.
/// </summary>
/// <param name="claim">The right to write into the sweep's folder. Null until the trial has instructions.</param>
internal sealed class TrialEnvironment(
    TrialId id,
    TrialFolders folders,
    SweepClaim? claim,
    IGrainFactory grains,
    ActiveSilos silos,
    TimeProvider time
)
{
    private readonly WorkerRoster _workers = new(grains, silos, time);
    private readonly CheckpointScan _scan = new(folders, time, claim);
    private readonly string _trial = id.ToString();
    private PoolAnswer? _answer;
    private Lease? _seen;

    /// <inheritdoc cref="QuorumReport.StepsPerEpoch"/>
    public double? StepsPerEpoch => _workers.Reports.Values.Max(received => received.Report.StepsPerEpoch);

    /// <summary>Message for users that names the checkpoints that can't be used, and the reasons. Empty if all are used.</summary>
    public string CheckpointWarning => _scan.Warning;

    private IDevicePoolGrain Pool => grains.GetGrain<IDevicePoolGrain>(0);

    /// <summary>Returns whether the sweep's folder is still that of this trial.</summary>
    public Task<Ownership> CheckFolder() => Task.Run(() => claim?.Check() ?? Ownership.Own);

    /// <summary>Reads the trial's checkpoints. Each run begins with this, so no trial trains in a folder with links.</summary>
    public Task<FoundCheckpoints> ReadFolder(TrialState state) =>
        Task.Run(() =>
        {
            folders.CheckLinks();
            return _scan.Read(state);
        });

    /// <summary>
    /// Makes the next <see cref="Observe"/> poll the pool and the workers again. Otherwise, several decisions in a row share one poll.
    /// </summary>
    public void Refresh()
    {
        _answer = null;
        _seen = null;
    }

    /// <param name="found">The content of the trial's folder. Null unless <see cref="ResumePoint.IsNeeded"/>.</param>
    public async Task<TrialView> Observe(TrialState state, FoundCheckpoints? found)
    {
        var view = await ObserveLease(state, found);
        return view.Wait != WaitCause.UnfitServers && !state.Retries.IsOutOfMemory
            ? view
            : view with
            {
                Announced = [.. (await Pool.List()).Select(use => use.Device)],
            };
    }

    private async Task<TrialView> ObserveLease(TrialState state, FoundCheckpoints? found)
    {
        var order = state.Order!;
        var now = time.GetUtcNow();
        if (state.Phase.HasEnded() || (state.Phase == TrialPhase.Queued && order.Stop))
        {
            return new TrialView(state.Lease, "", null, now);
        }

        var resume = found is null ? null : ResumePoint.Choose(state, found).On(state.Lease?.GetClass(), order);
        if (resume is { Problem: not null })
        {
            return TrialView.Blocked(resume, now);
        }

        if (state.Phase == TrialPhase.Queued)
        {
            var decision = await Pool.Request(resume!.CreateRequest(_trial, state), token: 0);
            return resume.CreateView(state, decision, now);
        }

        _answer ??= await Pool.Request(state.CreateRenewal(_workers.Reports), state.Lease!.Token);
        if (!state.Lease!.HasSameDevices(_answer.Lease))
        {
            return TrialView.Create(_answer, null, now);
        }

        if (!ReferenceEquals(_seen, state.Lease))
        {
            await _workers.Poll(_trial, state);
            _seen = state.Lease;
        }

        return TrialView.Create(_answer, BuildQuorumView(state, _answer, resume), now);
    }

    /// <summary>Carries out a decision that was already saved.</summary>
    /// <param name="lease">The lease before the decision.</param>
    /// <returns>True if a worker reported something new, so that the trial can make its next decision immediately.</returns>
    public async Task<bool> Execute(TrialDecision decision, Lease? lease)
    {
        await _workers.Dismiss(_trial, decision.Dismiss, decision.WorkersSave);
        if (decision.LeavesPool)
        {
            await Pool.Release(_trial, lease?.Token ?? 0, decision.KeepsPlace);
        }
        else if (decision.Dismiss.Count > 0)
        {
            await Pool.Shrink(_trial, lease!.Token, [.. decision.Dismiss.Select(device => device.Id)]);
        }

        return decision.Commands.Count > 0 && await _workers.SendCommands(_trial, decision.State, decision.Commands);
    }

    private QuorumView BuildQuorumView(TrialState state, PoolAnswer answer, ResumePoint? resume)
    {
        var lease = state.Lease!;
        var gone = lease.Devices.Where(device => !silos.Contains(device.Silo)).Select(device => device.Id);
        var avoided = lease.Devices.Where(state.Servers.IsUnfit).Select(device => device.Id).ToList();
        var lost = answer.Lost.Concat(gone).Concat(avoided).ToHashSet();
        var durable = resume?.ToSource(state.Order!) ?? QuorumSource.Beginning; // only used while members are chosen
        return new QuorumView(lease.Devices, lost, _workers.Reports, durable, state.Order!.Stop, time.GetUtcNow())
        {
            Avoided = avoided,
        };
    }
}
