using DivCo.Cluster.Trials;
using DivCo.Protocol.V1;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Confirmation of the best settings at the end of a sweep. Trials with these settings are repeated with other seeds, and the settings are ranked by
/// the results of all their repeats. Pure functions.
/// </summary>
internal static class Confirmation
{
    /// <summary>Maximum number of retries of a failed repeat. If all retries fail, the settings rank last.</summary>
    private const int MostRetries = 2;

    /// <summary>Retries failed repeats. Without this, settings could win only because their worst repeat failed and isn't counted.</summary>
    public static CoordinatorState RetryFailed(CoordinatorState state) =>
        state.Spec!.Confirm is null || state.StopReason is not null
            ? state
            : state.With(
                from trial in state.Trials.Where(IsRunAgain)
                let queued = SweepControl.Queue(trial, $"retried after a failure: {trial.Reason}")
                select queued with
                {
                    Retries = trial.Retries + 1,
                }
            );

    /// <summary>
    /// Ranks the settings whose repeats have all ended. Settings with a failed or collapsed repeat come last. Returns the rank of each repeat's
    /// settings, by the trial index of the repeat. Rank 0 is the best.
    /// </summary>
    public static IReadOnlyDictionary<int, int> RankSettings(CoordinatorState state)
    {
        if (state.Spec!.Confirm is not { } confirm)
        {
            return new Dictionary<int, int>();
        }

        var ranking = TrialRanking.ByValue(state, trial => trial.Repeats is not null);
        var settings =
            from trial in state.Trials
            where trial.Repeats is not null
            group trial by trial.Repeats into repeats
            where repeats.Count() >= confirm.Seeds && repeats.All(trial => IsWhole(trial) || IsLost(trial))
            let scores = repeats.Where(IsWhole).Select(trial => ranking.StandingOf(trial).Score)
            orderby repeats.Count(trial => !IsWhole(trial)), scores
                .DefaultIfEmpty(double.PositiveInfinity)
                .Average(), repeats.Key
            select repeats;
        return settings
            .Index()
            .SelectMany(entry => entry.Item.Select(trial => (trial.Index, Place: entry.Index)))
            .ToDictionary(entry => entry.Index, entry => entry.Place);

        bool IsWhole(TrialRecord trial) => ranking.StandingOf(trial).Step == Standing.FinalStep;
    }

    /// <summary>
    /// Creates the next repeat. Returns null while other trials of the search are queued or training, because the best settings aren't known yet.
    /// </summary>
    public static TrialRecord? DrawNext(CoordinatorState state, Confirm confirm)
    {
        if (state.Trials.Any(trial => trial.Phase.IsLive() && trial.Repeats is null))
        {
            return null;
        }

        var (origin, place) = FindTrialToRepeat(state, confirm);
        var index = state.Trials.Count;
        var drawn = origin.Parameters.Clone();
        drawn.Fields["seed"] = TrialSearch.DeriveSeed($"seed={state.Spec!.Seed}\nrepeat={index}\n");
        return TrialSearch.CreateTrial(
            index,
            drawn,
            $"repeats trial {origin.Index}, which has rank {place + 1}, with a different seed"
        ) with
        {
            Repeats = origin.Index,
        };
    }

    /// <summary>
    /// Returns the trial to repeat next, and its rank. Rank 0 is the best. The best trial gets all its repeats first, then the second best, and so
    /// on.
    /// </summary>
    private static (TrialRecord Trial, int Place) FindTrialToRepeat(CoordinatorState state, Confirm confirm)
    {
        var repeats = state.Trials.Where(trial => trial.Repeats is not null).ToList();
        var best = TrialRanking.ByValue(state, trial => trial.Repeats is null).Trials;
        var chosen =
            repeats.Count % confirm.Seeds > 0
                ? state.Trials[repeats[^1].Repeats!.Value]
                : best.FirstOrDefault(trial => repeats.All(repeat => repeat.Repeats != trial.Index));
        chosen ??= best.Count > 0 ? best[repeats.Count / confirm.Seeds % best.Count] : state.Trials[0];
        return (chosen, Math.Max(0, best.ToList().IndexOf(chosen)));
    }

    private static bool IsRunAgain(TrialRecord trial) =>
        trial is { Repeats: not null, Phase: TrialPhase.Failed, Collapse.Found: null, Retries: < MostRetries };

    /// <summary>
    /// Returns true if a repeat will never get a final value, because it has collapsed, failed, or ended without reporting a final value.
    /// </summary>
    private static bool IsLost(TrialRecord trial) =>
        trial.Collapse.Found is not null || trial.Phase is TrialPhase.Failed or TrialPhase.Succeeded;
}
