using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Sweeps;

/// <summary>The claim that <c>confirm</c> tests: the settings of one trial of the search are better than those of another.</summary>
/// <param name="Winner">Index of the trial whose settings should be better.</param>
/// <param name="Rival">Index of the baseline, or else of the runner-up.</param>
public sealed record TestedPair(int Winner, int Rival);

/// <summary>
/// Pure functions that name a <see cref="TestedPair"/> after the search, and repeat both of its settings with new seeds. The repeats don't count for
/// the search's limit. <see cref="SeedComparison"/> judges them.
/// </summary>
internal static class Confirmation
{
    /// <summary>Maximum number of retries of a failed repeat. If all retries fail, there is no verdict until a user resumes it.</summary>
    private const int MostRetries = 2;

    /// <summary>Retries failed repeats, because the test needs all of them.</summary>
    public static CoordinatorState RetryFailed(CoordinatorState state) =>
        !state.Spec!.Confirm || state.StopReason is not null
            ? state
            : state.With(
                from trial in state.Trials.Where(IsRunAgain)
                let queued = SweepControl.Queue(trial, $"retried after a failure: {trial.Reason}")
                select queued with
                {
                    Retries = trial.Retries + 1,
                }
            );

    /// <summary>Returns the number of repeats that the sweep will have. Until the search has ended, that's an estimate.</summary>
    public static int CountPlanned(CoordinatorState state)
    {
        var repeats = TrialList.From(state.Trials).RepeatCount;
        if (!state.Spec!.Confirm)
        {
            return repeats;
        }

        if (!IsDue(state))
        {
            return Math.Max(repeats, TrialCount.Repeats);
        }

        return FindUnfinished(state) is { } pair ? repeats + CountMissing(state, pair) : repeats;
    }

    /// <summary>Creates the next repeat. Null if none is missing, or if the search hasn't ended yet.</summary>
    public static TrialRecord? DrawNext(CoordinatorState state)
    {
        if (!state.Spec!.Confirm || !IsDue(state) || FindUnfinished(state) is not { } pair)
        {
            return null;
        }

        // The two settings take turns, so that a sweep that stops halfway has seeds of both.
        var isWinner = CountMissing(state, pair) % 2 == 0;
        var origin = state.Trials[isWinner ? pair.Winner : pair.Rival];
        var index = state.Trials.Count;
        var drawn = origin.Parameters.Clone();
        drawn.Fields[SeedGroup.Seed] = DeriveSeed($"seed={state.Spec.Seed}\nrepeat={index}\n");
        var reason =
            $"repeats trial {origin.Index} with a new seed, to test whether trial {pair.Winner} beats trial {pair.Rival}";
        return TrialSearch.CreateTrial(index, drawn, reason) with { Repeats = origin.Index, Pair = pair };
    }

    /// <summary>
    /// Chooses the pair by the results of the search alone. If the search has a baseline, it's the rival of the best other settings, even if it came
    /// first: its own lead may be luck too. Null unless there are two settings to compare.
    /// </summary>
    public static TestedPair? ChoosePair(CoordinatorState state)
    {
        var ranked = SeedGroup
            .RankSearched(state)
            .Select(group => group.Trials[0])
            .Concat(TrialRanking.ByValue(state, trial => trial.Repeats is null).Trials)
            .DistinctBy(SeedGroup.GetSettings)
            .ToList();

        // A baseline often collapses, and then has no rank.
        var baseline = ranked
            .Concat(state.Trials.Where(trial => trial is { Repeats: null, Collapse.Found: not null }))
            .FirstOrDefault(trial => Baseline.Matches(trial.Parameters));
        if (baseline is not null && ranked.Find(trial => !Baseline.Matches(trial.Parameters)) is { } challenger)
        {
            return new(challenger.Index, baseline.Index);
        }

        return ranked is [var winner, var runnerUp, ..] ? new(winner.Index, runnerUp.Index) : null;
    }

    /// <summary>Returns the pair that the sweep has named last. Null if it has named none.</summary>
    public static TestedPair? FindLatest(CoordinatorState state) =>
        state.Trials.LastOrDefault(trial => trial.Pair is not null)?.Pair;

    public static List<TrialRecord> ListRepeats(CoordinatorState state, TestedPair pair) =>
        [.. state.Trials.Where(trial => trial.Pair == pair)];

    /// <summary>Counts the chances that the sweep has had to claim a lead.</summary>
    public static int CountTests(CoordinatorState state) => ListPairs(state).Count() + state.Retests;

    /// <summary>Counts another test if a change makes finished repeats train again, such as more steps or more time.</summary>
    /// <returns>The state after the change.</returns>
    public static CoordinatorState CountRetest(CoordinatorState before, CoordinatorState after)
    {
        var isReopened =
            FindLatest(before) is { } pair
            && SeedComparison.IsComplete(before, pair)
            && !SeedComparison.IsComplete(after, pair);
        return after with { Retests = before.Retests + (isReopened ? 1 : 0) };
    }

    /// <summary>Returns another seed for a trial. It has only 32 bits, so that it fits into a table.</summary>
    private static Value DeriveSeed(string key) =>
        Value.ForNumber(BinaryPrimitives.ReadUInt32LittleEndian(SHA256.HashData(Encoding.ASCII.GetBytes(key))));

    private static bool IsDue(CoordinatorState state) =>
        TrialSearch.HasDrawnAll(state) && state.Live().All(trial => trial.Repeats is not null);

    /// <summary>Returns the pair that still lacks repeats. A named pair gets all of them, whatever they show, and no pair gets a second set.</summary>
    private static TestedPair? FindUnfinished(CoordinatorState state)
    {
        if (FindLatest(state) is { } latest && CountMissing(state, latest) > 0)
        {
            return latest;
        }

        var chosen = ChoosePair(state);
        return chosen is null || ListPairs(state).Any(IsSameClaim) ? null : chosen;

        bool IsSameClaim(TestedPair old) => AreAlike(old.Winner, chosen.Winner) && AreAlike(old.Rival, chosen.Rival);

        bool AreAlike(int one, int other) =>
            SeedGroup.GetSettings(state.Trials[one]).Equals(SeedGroup.GetSettings(state.Trials[other]));
    }

    private static IEnumerable<TestedPair> ListPairs(CoordinatorState state) =>
        state.Trials.Select(trial => trial.Pair).OfType<TestedPair>().Distinct();

    private static int CountMissing(CoordinatorState state, TestedPair pair) =>
        TrialCount.Repeats - ListRepeats(state, pair).Count;

    private static bool IsRunAgain(TrialRecord trial) =>
        trial
            is {
                Repeats: not null,
                Phase: TrialPhase.Failed,
                Collapse.Found: null,
                Report.IsOutOfMemory: false,
                Retries: < MostRetries
            };
}
