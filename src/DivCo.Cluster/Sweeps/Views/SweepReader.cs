using DivCo.Api.V1;
using DivCo.Cluster.Options;
using DivCo.Cluster.Trials;
using DivCo.Formats;

namespace DivCo.Cluster.Sweeps;

/// <summary>Read-only view of one sweep: its stored state, combined with the latest reports of its queued and running trials.</summary>
internal sealed class SweepReader(
    string id,
    SweepRecord record,
    LiveTrials live,
    ServerOptions options,
    IGrainFactory grains
)
{
    private readonly SweepView _view = new(id, live, options);

    /// <summary>
    /// The cached ranking of the trials, and the revision of the sweep for which it was
    /// computed. Without this cache, every page would rank up to 100,000 trials again.
    /// </summary>
    private (long Revision, TrialRanking Ranking)? _ranked;

    /// <param name="changedAfter">A revision number: only trials that changed after this revision are returned. 0 returns all trials.</param>
    public async Task<Sweep?> GetSweep(bool withTrials, ulong changedAfter)
    {
        var state = withTrials ? await Refresh() : WithReports();
        var shown = state.Trials.Where(trial => withTrials && live.HasChanged(trial.Index, changedAfter));
        return state.Spec is null ? null : _view.Create(state, shown);
    }

    public async Task<ListTrialsResponse?> GetPage(ListTrialsRequest request)
    {
        var state = await Refresh();
        return state.Spec is null ? null : _view.CreatePage(request, state, Rank(state));
    }

    public async Task<Trial?> GetTrial(int index)
    {
        var state = await Refresh();
        if (index >= state.Trials.Count)
        {
            return null;
        }

        var view = _view.CreateTrial(state, state.Trials[index], Rank(state));
        view.Events.AddRange(await GetTrialGrain(index).Events(state.Identity));
        return view;
    }

    /// <summary>
    /// Returns the checkpoints that are kept for a trial, oldest first, including
    /// those that the trial has just reported. Null if there is no such trial.
    /// </summary>
    public IReadOnlyList<Checkpoint>? GetCheckpoints(int index)
    {
        if (index >= record.State.Trials.Count)
        {
            return null;
        }

        var state = WithReports();
        var trial = state.Trials[index];
        return [.. trial.Checkpoints.Select(entry => _view.CreateCheckpoint(state, trial, entry))];
    }

    /// <summary>Returns the whole sweep with the cached reports of its trials, without polling them.</summary>
    public Sweep GetLastKnown()
    {
        var state = WithReports();
        return _view.Create(state, state.Trials);
    }

    /// <summary>Returns the answer to a change: the sweep without its trials.</summary>
    public Sweep Summarize() => SweepAnswers.Summarize(_view.Create(WithReports(), shown: []));

    private TrialRanking Rank(CoordinatorState state)
    {
        if (_ranked?.Revision != live.Revision)
        {
            _ranked = (live.Revision, TrialRanking.Create(state));
        }

        return _ranked.Value.Ranking;
    }

    private async Task<CoordinatorState> Refresh()
    {
        var asked = record.State.Live().ToList();
        await live.Refresh(asked, trial => GetTrialGrain(trial.Index).Status());
        return WithReports();
    }

    private CoordinatorState WithReports()
    {
        var state = UnreportedWork.AddTo(record.State, record.Unreported);
        return SweepPlan.ApplyReports(
            state,
            state
                .Live()
                .Where(trial => live.Reports.ContainsKey(trial.Index))
                .ToDictionary(trial => trial.Index, trial => live.Reports[trial.Index])
        );
    }

    public ITrialGrain GetTrialGrain(int index) => grains.GetGrain<ITrialGrain>(new TrialId(id, index).ToString());
}
