using System.Runtime.CompilerServices;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Sweeps;

/// <summary>Trials that differ only in their seeds. Such settings are ranked by their mean, because a single good value may be luck.</summary>
/// <param name="Trials">Those with final values, best first. There is at least one.</param>
/// <param name="AreRepeats">True for the trials that <c>confirm</c> has added. They leave out the trial that the search chose for its value.</param>
internal sealed record SeedGroup(IReadOnlyList<TrialRecord> Trials, bool AreRepeats)
{
    public const string Seed = "seed";

    private static readonly ConditionalWeakTable<Struct, Struct> _withoutSeeds = [];

    /// <summary>Number of further seeds that have failed, collapsed or been halted.</summary>
    public int Lost { get; init; }

    /// <summary>One trial for each seed. Equal seeds give equal values, which would hide the noise.</summary>
    public IReadOnlyList<TrialRecord> Samples { get; } =
    [.. Trials.DistinctBy(trial => trial.Parameters.Fields.GetValueOrDefault(Seed))];

    /// <summary>Returns the groups, best first: the settings whose repeats have all ended, and then those of the search if its seeds vary.</summary>
    public static IReadOnlyList<SeedGroup> Rank(CoordinatorState state)
    {
        var repeats = Rank(state, state.Trials.Where(trial => trial.Repeats is not null), trials =>
            trials.Count() >= TrialCount.Seeds && trials.All(trial => HasEnded(state, trial))
        );
        return [.. repeats, .. RankSearched(state)];
    }

    /// <summary>Returns the groups without the repeats of <c>confirm</c>, best first. Empty if all these trials have the sweep's seed.</summary>
    public static IReadOnlyList<SeedGroup> RankSearched(CoordinatorState state)
    {
        var searched = state.Trials.Where(trial => trial.Repeats is null);
        return searched.Any(trial => trial.Parameters.Fields.ContainsKey(Seed)) ? Rank(state, searched, _ => true) : [];
    }

    /// <summary>Returns a key that is equal for trials that differ only in their seeds.</summary>
    public static Struct GetSettings(TrialRecord trial) => _withoutSeeds.GetValue(trial.Parameters, RemoveSeed);

    /// <summary>Settings that have lost seeds come last. Otherwise, they could win only because their worst seeds aren't counted.</summary>
    private static List<SeedGroup> Rank(
        CoordinatorState state,
        IEnumerable<TrialRecord> trials,
        Func<IEnumerable<TrialRecord>, bool> isComplete
    )
    {
        var settings = trials.GroupBy(GetSettings).Where(same => isComplete(same)).ToList();
        if (settings.Count == 0)
        {
            return [];
        }

        var included = settings.SelectMany(same => same).Select(trial => trial.Index).ToHashSet();
        var ranking = TrialRanking.ByValue(state, trial => included.Contains(trial.Index));
        return
        [
            .. from same in settings
            let whole = same.Where(trial => IsWhole(state, trial)).OrderBy(ranking.StandingOf).ToList()
            where whole.Count > 0
            let lost = same.Count(trial => !IsWhole(state, trial) && IsLost(trial))
            let seeds = new SeedGroup(whole, whole[0].Repeats is not null) { Lost = lost }
            orderby lost, seeds.Samples.Average(trial => ranking.StandingOf(trial).Score), whole[0].Index
            select seeds,
        ];
    }

    private static Struct RemoveSeed(Struct parameters)
    {
        var others = parameters.Clone();
        others.Fields.Remove(Seed);
        return others;
    }

    private static bool HasEnded(CoordinatorState state, TrialRecord trial) => IsWhole(state, trial) || IsLost(trial);

    /// <summary>Returns true if a trial has its final values, and they count.</summary>
    public static bool IsWhole(CoordinatorState state, TrialRecord trial) =>
        TrialRanking.ValuesOf(state, trial) is { } values && TrialRanking.IsWhole(state, trial, values);

    /// <summary>Returns true if a trial without a final value won't get one: it has collapsed or ended, or a stopping rule has halted it.</summary>
    private static bool IsLost(TrialRecord trial) =>
        trial
            is { Collapse.Found: not null }
                or { Phase: TrialPhase.Failed or TrialPhase.Succeeded }
                or { Halt: TrialHalt.Pause or TrialHalt.Stop, IsDeleted: false };
}
