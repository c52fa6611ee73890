using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The results of a sweep's seeds. Any change of a setting sends a training down another path, as a new seed does. So only the variation between
/// seeds can show that settings differ, and only for a pair that was named before these seeds were trained.
/// </summary>
/// <param name="Means">The settings that were trained with several seeds, best first.</param>
/// <param name="Verdict">The result in words. Empty while trials are training, or if there is nothing to compare.</param>
internal sealed record SeedComparison(IReadOnlyList<SeedMean> Means, string Verdict)
{
    /// <summary>The share of tests with equal settings that may claim a lead.</summary>
    private const double Level = 0.05;

    /// <summary>The latest test of <c>confirm</c>. Null if the sweep hasn't named a pair.</summary>
    public SeedTest? Test { get; init; }

    public static SeedComparison Create(CoordinatorState state)
    {
        var ranked = SeedGroup.Rank(state);
        List<SeedMean> means =
        [
            .. from seeds in ranked
            where seeds.AreRepeats == ranked[0].AreRepeats && seeds.Samples.Count > 1
            select CreateMean(state, seeds),
        ];
        var isTraining = state.Live().Any();
        if (Confirmation.FindLatest(state) is not { } pair)
        {
            return new(means, isTraining ? "" : ExplainUntested(state));
        }

        var test = new SeedTest { Winner = pair.Winner, Rival = pair.Rival };
        return new(means, isTraining ? "" : Decide(state, pair, test)) { Test = test };
    }

    /// <summary>Returns true if all repeats of a pair have their results, so that the test can decide.</summary>
    public static bool IsComplete(CoordinatorState state, TestedPair pair) =>
        Confirmation.ListRepeats(state, pair).Count(trial => HasResult(state, trial)) == TrialCount.Repeats;

    /// <summary>Writes the outcome into <paramref name="test"/>, and returns the verdict.</summary>
    private static string Decide(CoordinatorState state, TestedPair pair, SeedTest test)
    {
        var repeats = Confirmation.ListRepeats(state, pair);
        if (!IsComplete(state, pair))
        {
            var results = repeats.Count(trial => HasResult(state, trial));
            return $"No verdict yet: only {results} of the {TrialCount.Repeats} trials with new seeds have a result.";
        }

        var finished = repeats.FindAll(trial => SeedGroup.IsWhole(state, trial));
        if (FindOwnSeed(finished) is { } place)
        {
            return "No verdict: your code sets its own seed, so all new seeds gave the same initial weights and the same random numbers. "
                + $"Remove the call{(place.Length > 0 ? $" at {place}" : " that seeds PyTorch")}: divco seeds each trial.";
        }

        if (FindIgnoredSeed(state, finished) is { } evidence)
        {
            return $"No verdict: the training seems to ignore its seed, because different seeds gave {evidence}. "
                + "If your code sets a seed itself, as with torch.manual_seed, remove that call: divco seeds each trial.";
        }

        // With several goals, the score is the one by which the sweep ranks its trials. It doesn't depend on a trial's side.
        var ranking = TrialRanking.ByValue(state, finished.Contains);
        test.PValue = ComputePValue(trial => ranking.StandingOf(trial).Score);
        test.HasLead = test.PValue <= Level;
        string? variety = null;
        if (
            AverageVariety(state, ListSide(pair.Winner)) is { } own
            && AverageVariety(state, ListSide(pair.Rival)) is { } other
        )
        {
            test.VarietyPValue = ComputePValue(trial => -TrialRanking.ValuesOf(state, trial)!.Variety);
            var outcome = test.VarietyPValue <= Level ? "vary more" : "don't clearly vary more";
            variety = FormattableString.Invariant(
                $"Its samples {outcome}: their {Variety.FindMetric(state.Spec)} is {ValueDigits.Format(own.Value, 2)} against {ValueDigits.Format(other.Value, 2)} (p = {test.VarietyPValue:0.###})."
            );
        }

        return Describe(state, test, variety, lost: repeats.Count - finished.Count);

        List<TrialRecord> ListSide(int origin) => finished.FindAll(trial => trial.Repeats == origin);

        double ComputePValue(Func<TrialRecord, double?> score)
        {
            var sides = repeats.ToLookup(
                trial => trial.Repeats,
                trial => finished.Contains(trial) ? score(trial) : null
            );
            return PermutationTest.ComputePValue([.. sides[pair.Winner]], [.. sides[pair.Rival]]);
        }
    }

    /// <summary>Returns null unless there are trials, and each has a variety.</summary>
    private static Estimate? AverageVariety(CoordinatorState state, IReadOnlyList<TrialRecord> trials)
    {
        var values = trials.Select(trial => TrialRanking.ValuesOf(state, trial)!.Variety).OfType<double>().ToList();
        return values.Count > 0 && values.Count == trials.Count ? Estimate.Average(values) : null;
    }

    /// <summary>
    /// Returns true if a repeat has a final value, or if its training went wrong: it has diverged or collapsed, or its value isn't finite. Any other
    /// failure may be the machine's fault, and must not count against the settings.
    /// </summary>
    private static bool HasResult(CoordinatorState state, TrialRecord trial) =>
        SeedGroup.IsWhole(state, trial)
        || trial
            is { HasDiverged: true }
                or { Collapse.Found: not null }
                or { Phase: TrialPhase.Succeeded, LastMeasured: not { IsUnmeasured: true } };

    /// <summary>Returns the line that has given two repeats of the same settings one start. Empty if it's unknown, and null if all starts differ.</summary>
    private static string? FindOwnSeed(List<TrialRecord> finished) =>
        (
            from trial in finished
            let last = trial.Checkpoints.LastOrDefault()
            where last?.SeededStart is not null
            group last by (trial.Repeats, last.SeededStart) into alike
            where alike.Count() > 1
            select alike.First().SeededAt ?? ""
        ).FirstOrDefault();

    /// <summary>Returns the sign that the repeats were only copies of one training. Null if there is none.</summary>
    private static string? FindIgnoredSeed(CoordinatorState state, List<TrialRecord> finished)
    {
        var sides = finished.GroupBy(trial => trial.Repeats).Where(side => side.Count() > 1).ToList();
        if (sides.Exists(HasEqualWeights))
        {
            return "the same weights";
        }

        // A count may well be constant for one of the settings, for example at its best value.
        return sides.Count > 0 && sides.TrueForAll(HasOneValue) ? $"exactly the same {NameGoals(state)}" : null;

        static bool HasEqualWeights(IEnumerable<TrialRecord> side) =>
            side.Select(trial => trial.WeightsSha256).OfType<string>().CountBy(hash => hash).Any(one => one.Value > 1);

        bool HasOneValue(IEnumerable<TrialRecord> side)
        {
            var values = side.Select(trial => TrialRanking.ValuesOf(state, trial)!.Values).ToList();
            return values.TrueForAll(one => one.SequenceEqual(values[0]));
        }
    }

    /// <param name="variety">The sentence on the variety. Null if the trials have none.</param>
    /// <param name="lost">Number of repeats without a final value.</param>
    private static string Describe(CoordinatorState state, SeedTest test, string? variety, int lost)
    {
        var winner = SweepPlan.DescribeParameters(SeedGroup.GetSettings(state.Trials[test.Winner]));
        var other = SeedGroup.GetSettings(state.Trials[test.Rival]);
        var isBaseline = Baseline.Matches(other) && !Baseline.Matches(state.Trials[test.Winner].Parameters);
        var role = isBaseline ? "the baseline" : "the runner-up";
        var rival = $"{role} ({SweepPlan.DescribeParameters(other)})";
        var outcome = test.HasLead ? "beats" : "isn't clearly better than";
        var chance = FormattableString.Invariant($"p = {test.PValue:0.###}");
        List<string> sentences =
        [
            $"{winner} {outcome} {rival} in {NameGoals(state)}, over {TrialCount.Seeds} new seeds each ({chance}).",
        ];
        if (variety is not null)
        {
            sentences.Add(variety);
        }

        if (lost > 0)
        {
            sentences.Add(
                $"{lost} of these {TrialCount.Repeats} trials diverged or collapsed, which counts as the worst result."
            );
        }

        if (TrialRanking.FindBest(state)?.Repeats == test.Rival)
        {
            sentences.Add($"With these seeds, {role} did better, so it now counts as the best; that lead is untested.");
        }

        if (test.HasLead && Confirmation.CountTests(state) is > 1 and var tests)
        {
            sentences.Add($"This sweep has made {tests} such tests, and luck passes each of them up to 1 time in 20.");
        }

        return string.Join(' ', sentences);
    }

    private static string ExplainUntested(CoordinatorState state)
    {
        var isComparable = Confirmation.ChoosePair(state) is not null;
        return (state.Spec!.Confirm, isComparable) switch
        {
            (true, true) => "No verdict yet: the trials with new seeds haven't started.",
            (true, false) => "No verdict: the search has no two settings whose results could be compared.",
            (false, true) => "The winner's lead hasn't been tested with new seeds, so it may be luck.",
            _ => "",
        };
    }

    private static string NameGoals(CoordinatorState state)
    {
        var names = state.Spec!.Goal.Select(metric => metric.Name).ToList();
        return names is [var only] ? only : $"{CountText.List(names)} combined";
    }

    private static SeedMean CreateMean(CoordinatorState state, SeedGroup group)
    {
        var mean = Estimate.Average([.. group.Samples.Select(trial => TrialRanking.ValuesOf(state, trial)!.Values[0])]);
        var settings = SeedGroup.GetSettings(group.Trials[0]);
        var result = new SeedMean
        {
            Trials = { group.Trials.Select(trial => trial.Index) },
            Seeds = group.Samples.Count,
            LostSeeds = group.Lost,
            Mean = mean.Value,
            Error = mean.Error,
            Parameters = { settings.Fields },
            IsBaseline = Baseline.Matches(settings),
        };
        if (AverageVariety(state, group.Samples) is { } variety)
        {
            result.Variety = variety.Value;
            result.VarietyError = variety.Error;
        }

        return result;
    }
}
