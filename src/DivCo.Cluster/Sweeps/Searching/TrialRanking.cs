using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Search;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The ranking of a sweep's trials, best first. The web page, tables, files and clients all show this order.
/// Each trial counts with its <see cref="TrialResult"/>. Finished trials come first, and then those that ran out of the sweep's time.
/// Unfinished ones follow, compared at a step that they share. Pruned trials come last, compared with those of the same rung.
/// A trial that failed, collapsed, was deleted or has no finite value isn't ranked.
/// </summary>
internal sealed class TrialRanking
{
    private readonly Dictionary<int, Standing> _standings;
    private readonly Dictionary<int, int> _ranks;

    private TrialRanking(CoordinatorState state, Dictionary<int, Standing> standings)
    {
        _standings = standings;
        Trials = [.. standings.OrderBy(entry => entry.Value).Select(entry => state.Trials[entry.Key])];
        _ranks = Trials.Index().ToDictionary(entry => entry.Item.Index, entry => entry.Index + 1);
    }

    /// <summary>The ranked trials, best first.</summary>
    public IReadOnlyList<TrialRecord> Trials { get; }

    /// <summary>Ranks the trials of a sweep. Trials that differ only in their seeds stay together, at the place of their <see cref="SeedGroup"/>.</summary>
    public static TrialRanking Create(CoordinatorState state) => new(state, ComputeShown(state));

    /// <summary>Ranks each trial by its own values, not by the mean over several seeds.</summary>
    /// <param name="isIncluded">Selects the trials to compare.</param>
    public static TrialRanking ByValue(CoordinatorState state, Func<TrialRecord, bool> isIncluded) =>
        new(state, ComputeStandings(state, places: null, isIncluded));

    /// <summary>Returns the first trial of <see cref="Create"/>, without sorting the others. Null if no trial is ranked.</summary>
    public static TrialRecord? FindBest(CoordinatorState state)
    {
        var standings = ComputeShown(state);
        return standings.Count == 0 ? null : state.Trials[standings.MinBy(entry => entry.Value).Key];
    }

    /// <summary>
    /// Finds the Pareto front of several metrics: the trials that no other trial dominates, each with the reason why it's on the front.
    /// </summary>
    public static IEnumerable<(TrialRecord Trial, string Reason)> FindFront(CoordinatorState state)
    {
        var metrics = state.Spec!.Goal;
        var trials = GetComparableTrials(state);
        var scores = trials.Select(trial => TrialScores.ToScores(metrics, ValuesOf(state, trial)!.Values)).ToArray();
        var best = metrics.Select((_, k) => scores.Select(score => score[k]).DefaultIfEmpty(0).Min()).ToArray();
        return Goals.Front(scores).Select(i => (trials[i], Why(i)));

        string Why(int i)
        {
            var leads = metrics.Where((_, k) => scores[i][k] == best[k]).Select(metric => metric.Name).ToList();
            if (leads.Count > 0)
            {
                return $"the best {string.Join(" and ", leads)}";
            }

            var worse = scores.Count(score => score.Zip(scores[i]).All(pair => pair.First >= pair.Second)) - 1;
            return worse > 0
                ? $"at least as good as {CountText.Format(worse, "other trial")} in every metric, and no trial is better in all metrics"
                : "no trial is better in all metrics";
        }
    }

    /// <summary>
    /// Returns the trials whose values can be compared: those that reached their last step. If there are none, returns the next group of the ranking.
    /// </summary>
    public static IReadOnlyList<TrialRecord> GetComparableTrials(CoordinatorState state)
    {
        var standings = ComputeStandings(state, places: null);
        var furthest = standings.Values.Select(standing => standing.Step).DefaultIfEmpty(0).Max();
        return
        [
            .. state.Trials.Where(trial => standings.TryGetValue(trial.Index, out var own) && own.Step == furthest),
        ];
    }

    /// <summary>Returns the values with which the trial counts. Null if the trial failed, collapsed or has no finite values.</summary>
    public static StepValues? ValuesOf(CoordinatorState state, TrialRecord trial)
    {
        var counted = trial.IsLost ? null : TrialResult.Find(state, trial);
        return counted?.Values.All(double.IsFinite) == true ? counted : null;
    }

    /// <summary>Returns true if the trial's values are final: it has reached its last step, or its patience or its time has run out.</summary>
    public static bool IsWhole(CoordinatorState state, TrialRecord trial, StepValues values) =>
        values.Step >= SweepPlan.GetFinalStep(state.Spec!, trial)
        || (trial.Phase == TrialPhase.Succeeded && TrialResult.CountsBest(state, trial))
        || (trial.Halt == TrialHalt.Time && TimeLimits.IsOver(state, trial));

    /// <summary>Returns the trial's rank, 1 for the best. Null if it isn't ranked.</summary>
    public int? RankOf(TrialRecord trial) => _ranks.TryGetValue(trial.Index, out var rank) ? rank : null;

    /// <summary>Returns the trial's position. Trials that aren't ranked come last, ordered by index.</summary>
    public Standing StandingOf(TrialRecord trial) =>
        _standings.TryGetValue(trial.Index, out var standing) ? standing : Standing.Unranked(trial.Index);

    /// <summary>Deleted trials lose their ranks only at the end, so that a deletion doesn't reorder the others.</summary>
    private static Dictionary<int, Standing> ComputeShown(CoordinatorState state) =>
        ComputeStandings(state, FindPlaces(state)).Where(entry => !state.Trials[entry.Key].IsDeleted).ToDictionary();

    private static Dictionary<int, int> FindPlaces(CoordinatorState state) =>
        SeedGroup
            .Rank(state)
            .SelectMany((group, place) => group.Trials.Select(trial => (trial.Index, place)))
            .ToDictionary();

    /// <param name="places">The place of each trial's <see cref="SeedGroup"/>, by trial index. Null to ignore these places.</param>
    private static Dictionary<int, Standing> ComputeStandings(
        CoordinatorState state,
        Dictionary<int, int>? places,
        Func<TrialRecord, bool>? isIncluded = null
    )
    {
        var metrics = state.Spec!.Goal;
        var shared = FindSharedStep(state);
        var bySteps =
            from trial in state.Trials
            where isIncluded?.Invoke(trial) != false
            let values = ValuesOf(state, trial)
            where values is not null
            let step = FindGroup(state, trial, values)
            let compared = step == Standing.Unfinished ? FindSharedValues(state, trial, shared) : values
            group (trial.Index, compared.Values) by step;
        var standings = new Dictionary<int, Standing>();
        foreach (var group in bySteps)
        {
            foreach (var (trial, score) in group.Zip(TrialScores.Combine(metrics, group.Select(trial => trial.Values))))
            {
                var place = places?.GetValueOrDefault(trial.Index, Standing.Ungrouped) ?? Standing.Ungrouped;
                standings[trial.Index] = new Standing(place, group.Key, score, trial.Index);
            }
        }

        return standings;
    }

    /// <summary>Returns a trial's <see cref="Standing.Step"/>.</summary>
    private static int FindGroup(CoordinatorState state, TrialRecord trial, StepValues values)
    {
        if (IsWhole(state, trial, values))
        {
            return Standing.FinalStep;
        }

        if (!state.RanksByBest)
        {
            return values.Step;
        }

        if (TrialResult.FindPrunedStep(state, trial) is { } pruned)
        {
            // Trials may validate at different steps, but have the same rungs. The median rule has none.
            return StepScale.For(state.Spec!, trial).ToCommon(trial.Rung > 0 ? trial.Rung : pruned);
        }

        return trial.Halt == TrialHalt.Time ? Standing.CutShort : Standing.Unfinished;
    }

    /// <summary>Returns the last common step that all unfinished trials have measured. While some are training, stopped ones don't hold it back.</summary>
    private static int FindSharedStep(CoordinatorState state)
    {
        var unfinished = state
            .Trials.Where(trial => trial.Phase != TrialPhase.Succeeded)
            .Where(trial => ValuesOf(state, trial) is { } own && FindGroup(state, trial, own) == Standing.Unfinished)
            .ToList();
        var training = unfinished.FindAll(trial => trial.Phase.IsLive());
        return (training.Count > 0 ? training : unfinished)
            .Select(trial => StepScale.For(state.Spec!, trial).ToCommon(TrialResult.Follow(state, trial).Last().Step))
            .DefaultIfEmpty(0)
            .Min();
    }

    /// <summary>A trial that had no finite values at the shared step counts with its first ones.</summary>
    private static StepValues FindSharedValues(CoordinatorState state, TrialRecord trial, int shared)
    {
        var step = StepScale.For(state.Spec!, trial).ToOwn(shared);
        var later = TrialResult.Follow(state, trial).Where(one => one.Step >= step).Select(one => one.Counted);
        return later.FirstOrDefault(values => values.Values.All(double.IsFinite)) ?? ValuesOf(state, trial)!;
    }
}
