using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;
using DivCo.Cluster.Trials;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Sweeps;

/// <summary>The repeats of the best settings with other seeds, which follow the search and don't count for its limit. Pure functions.</summary>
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

    /// <summary>Returns the number of repeats that the sweep will have. Until the search has ended, that's an estimate.</summary>
    public static int CountPlanned(CoordinatorState state)
    {
        var repeats = TrialList.From(state.Trials).RepeatCount;
        return state.Spec!.Confirm switch
        {
            null => repeats,
            var confirm when IsDue(state) => repeats + ListMissing(state, confirm).Count(),
            var confirm => Math.Max(repeats, confirm.Top * confirm.Seeds),
        };
    }

    /// <summary>Creates the next repeat. Null if none is missing, or if the best settings aren't known yet.</summary>
    public static TrialRecord? DrawNext(CoordinatorState state)
    {
        if (state.Spec!.Confirm is not { } confirm || !IsDue(state))
        {
            return null;
        }

        return ListMissing(state, confirm).Select(missing => Repeat(missing.Trial, missing.Reason)).FirstOrDefault();

        TrialRecord Repeat(TrialRecord origin, string reason)
        {
            var index = state.Trials.Count;
            var drawn = origin.Parameters.Clone();
            drawn.Fields[SeedGroup.Seed] = DeriveSeed($"seed={state.Spec.Seed}\nrepeat={index}\n");
            var repeat = TrialSearch.CreateTrial(
                index,
                drawn,
                $"repeats trial {origin.Index}, which {reason}, with a different seed"
            );
            return repeat with { Repeats = origin.Index };
        }
    }

    /// <summary>Returns another seed for a trial. It has only 32 bits, so that it fits into a table.</summary>
    private static Value DeriveSeed(string key) =>
        Value.ForNumber(BinaryPrimitives.ReadUInt32LittleEndian(SHA256.HashData(Encoding.ASCII.GetBytes(key))));

    private static bool IsDue(CoordinatorState state) =>
        TrialSearch.HasDrawnAll(state) && state.Live().All(trial => trial.Repeats is not null);

    /// <summary>Lists a trial once for each repeat that its settings lack, the best settings first.</summary>
    private static IEnumerable<(TrialRecord Trial, string Reason)> ListMissing(CoordinatorState state, Confirm confirm)
    {
        var repeats = state.Trials.Where(trial => trial.Repeats is not null).ToLookup(SeedGroup.GetSettings);
        return from chosen in ChooseSettings(state, confirm.Top)
            let count = confirm.Seeds - repeats[SeedGroup.GetSettings(chosen.Trial)].Count()
            from missing in Enumerable.Repeat(chosen, Math.Max(0, count))
            select missing;
    }

    /// <summary>Returns a trial of each of the best settings. If the search has a baseline, it takes the last place unless it has a better one.</summary>
    private static List<(TrialRecord Trial, string Reason)> ChooseSettings(CoordinatorState state, int top)
    {
        var ranked = SeedGroup
            .RankSearched(state)
            .Select(group => group.Trials[0])
            .Concat(TrialRanking.ByValue(state, trial => trial.Repeats is null).Trials)
            .DistinctBy(SeedGroup.GetSettings)
            .ToList();
        var chosen = ranked.Take(top).Select((trial, place) => (trial, $"has rank {place + 1}")).ToList();

        // A baseline often collapses, and then has no rank.
        var baseline = ranked
            .Concat(state.Trials.Where(trial => trial is { Repeats: null, Collapse.Found: not null }))
            .FirstOrDefault(trial => Baseline.Matches(trial.Parameters));
        return top == 1 || baseline is null || ranked.Take(top).Contains(baseline)
            ? chosen
            : [.. chosen.Take(top - 1), (baseline, "is the baseline")];
    }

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
