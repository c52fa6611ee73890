namespace DivCo.Protocol.Search;

/// <summary>
/// Population-based training (PBT). The members of the population are compared at regular steps. The worst fifth ends, and new trials replace them.
/// Each new trial continues from a checkpoint of one of the best members, with slightly different settings. Members wait for each other before they
/// are compared, so the method works with any number of devices.
/// </summary>
internal sealed class PopulationMethod : ISearchMethod, IStoppingRule
{
    /// <summary>One in this many members counts as one of the best, and one in this many as one of the worst.</summary>
    private const int Share = 5;

    /// <summary>Distance by which the coordinate (0 to 1) of a slightly changed number moves.</summary>
    private const double Move = 0.15;

    /// <summary>Share of settings that are drawn at random instead of changed slightly.</summary>
    private const double ResampleProbability = 0.25;

    public Proposal Next(SearchSpace space, SearchResults results, Draws draws)
    {
        if (Best(results.Population) is not { Count: > 0 } best)
        {
            return new QuasiRandomMethod().Next(space, results, draws);
        }

        var (chosen, number) = (best[(int)(draws.Uniform(0) * best.Count)], 1);
        var coordinates = new double[space.Dimensions.Count];
        for (var j = 0; j < coordinates.Length; j++)
        {
            var (resample, draw) = (draws.Uniform(number++) < ResampleProbability, draws.Uniform(number++));
            coordinates[j] =
                resample || !chosen.Point.Uses(j) ? space.Dimensions[j].CoordinateFrom(draw)
                : space.Dimensions[j].Categories > 0 ? chosen.Point.Coordinates[j]
                : Math.Clamp(chosen.Point.Coordinates[j] + (draw < 0.5 ? -Move : Move), 0, 1);
        }

        return new Proposal(
            space.ValuesAt(coordinates),
            $"pbt: continues from trial {chosen.Curve.Index}, one of the best {best.Count}, with slightly changed settings"
        )
        {
            From = chosen.Curve.Index,
        };
    }

    /// <summary>Compares a member with the others at every comparison step that it has reached since the last call.</summary>
    public StoppingDecision Decide(Curves curves, Curve trial)
    {
        var last = trial.Rung;
        var slice = Slice(curves);
        var reached = trial.Values.Count == 0 ? 0 : trial.Values[^1].Step;
        var verdict = new StoppingDecision(TrialAction.Continue, $"is compared with the others every {slice} steps")
        {
            Rung = last,
        };
        var first = trial.IsPaused ? last : ((last / slice) + 1) * slice;
        for (var step = first; step <= reached && reached < trial.Steps && !trial.IsManual; step += slice)
        {
            verdict = Compare(curves, trial, step) with { Rung = step };
            if (verdict.Action != TrialAction.Continue)
            {
                break;
            }
        }

        return verdict;
    }

    private static StoppingDecision Compare(Curves curves, Curve trial, int step)
    {
        var members = curves.Trials.Where(other => !other.IsManual).ToList();
        var compared = members.Where(other => Participates(other, step)).ToList();
        var missing = members.Count(other => !other.IsEnded && other.Rung < step && !compared.Contains(other));
        if (missing > 0)
        {
            return new StoppingDecision(
                TrialAction.Pause,
                $"waits at step {step} for {missing} other trial{(missing == 1 ? "" : "s")}"
            );
        }

        var better = compared.Count(other =>
            (other.ScoreAt(step), other.Index).CompareTo((trial.ScoreAt(step), trial.Index)) < 0
        );
        var worse = compared.Count - better - 1;
        var standing = $"rank {better + 1} of {compared.Count} at step {step}";

        // A fifth of the whole population ends, not a fifth of the compared members. Members that continued from a later checkpoint aren't compared
        // here.
        var ending = curves.PopulationSize / Share;
        if (worse >= ending || better == 0)
        {
            return new StoppingDecision(TrialAction.Continue, standing);
        }

        // Each trial that ends is replaced by a new one, so only as many may end as the sweep can still start.
        return worse >= curves.Left
            ? new StoppingDecision(
                TrialAction.Continue,
                $"{standing}; continues, because limits.max_trials allows no replacement"
            )
            : new StoppingDecision(TrialAction.Stop, $"{standing}; another trial replaces it");
    }

    /// <summary>
    /// Returns true if a member trained up to a step. False if the member ended earlier, or started from a checkpoint after this step.
    /// </summary>
    private static bool Participates(Curve member, int step) =>
        member.Values.Count > 0
        && member.Values[0].Step <= step
        && member.ScoreAt(step) is not null
        && (!member.IsEnded || member.Rung >= step);

    public (double Share, string Ground) EstimateSteps(int steps, Curves curves) =>
        (
            1,
            $"pbt: the population trains all steps; every {Slice(curves)} steps, one in {Share} trials is replaced by a copy of a better one"
        );

    /// <summary>Returns the best fifth of the members, by their values at the last step that all have reached.</summary>
    private static List<Member> Best(IReadOnlyList<Member> population)
    {
        var common = population.Select(member => member.Curve.Values[^1].Step).DefaultIfEmpty(0).Min();
        return
        [
            .. population
                .OrderBy(member => member.Curve.ScoreAt(common) ?? double.PositiveInfinity)
                .ThenBy(member => member.Curve.Index)
                .Take((population.Count + Share - 1) / Share),
        ];
    }

    /// <summary>Returns the number of steps between two comparisons, a multiple of the steps between two checkpoints.</summary>
    private static int Slice(Curves curves) =>
        (curves.MinSteps + curves.CheckpointEvery - 1) / curves.CheckpointEvery * curves.CheckpointEvery;
}
