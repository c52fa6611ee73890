namespace DivCo.Protocol.Search;

/// <summary>
/// Population-based training (PBT). The members of the population are compared at regular steps. The worst fifth ends, and new trials replace them.
/// Each new trial continues from the compared checkpoint of one of the best members, with slightly different settings.
/// Jaderberg et al., "Population Based Training of Neural Networks", 2017. Unlike there, the members wait for each other.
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

        var chosen = best[(int)(draws.Uniform(0) * best.Count)];
        var number = 1;
        var coordinates = new double[space.Dimensions.Count];
        for (var j = 0; j < coordinates.Length; j++)
        {
            var resample = draws.Uniform(number++) < ResampleProbability;
            var draw = draws.Uniform(number++);
            coordinates[j] = space.Dimensions[j] switch
            {
                var dimension when resample || !chosen.Point.Uses(j) => dimension.CoordinateFrom(draw),
                { Categories: > 0 } => chosen.Point.Coordinates[j],
                _ => Perturb(chosen.Point.Coordinates[j], draw),
            };
        }

        return new Proposal(
            space.ValuesAt(coordinates),
            $"pbt: continues from trial {chosen.Curve.Index}, one of the best {best.Count}, with slightly changed settings"
        )
        {
            From = chosen.Curve.Index,
        };
    }

    /// <summary>Decides whether a member continues after the comparison at its rung. A member that has ended counts as one of the worst.</summary>
    /// <param name="curves">The members that are compared. All of them are paused at this rung, or have ended on their way to it.</param>
    public StoppingDecision Decide(Curves curves, Curve trial)
    {
        var count = curves.Trials.Count;
        var better = curves.Trials.Count(other => Rank(other).CompareTo(Rank(trial)) < 0);
        var worse = count - better - 1;
        var standing = $"rank {better + 1} of {count} at step {trial.Rung}";
        if (worse >= count / Share)
        {
            return new StoppingDecision(TrialAction.Continue, standing);
        }

        if (!curves.Trials.Any(member => member.CanBeCopied))
        {
            return new StoppingDecision(TrialAction.Continue, $"{standing}; continues, because no trial can be copied");
        }

        // Each trial that ends is replaced by a new one, so only as many may end as the sweep can still start.
        return worse >= curves.Left
            ? new StoppingDecision(
                TrialAction.Continue,
                $"{standing}; continues, because limits.max_trials allows no replacement"
            )
            : new StoppingDecision(TrialAction.Stop, $"{standing}; another trial replaces it");
    }

    public (double Share, string Ground) EstimateSteps(int steps, Curves curves) =>
        (
            1,
            $"pbt: the population trains all steps; every {curves.FirstRung} steps, one in {Share} trials is replaced by a copy of a better one"
        );

    /// <summary>Moves a coordinate up or down. From the end of its range, it moves inwards: an unchanged copy would only repeat its source.</summary>
    private static double Perturb(double coordinate, double draw)
    {
        var move = draw < 0.5 ? -Move : Move;
        var moved = Math.Clamp(coordinate + move, 0, 1);
        return Math.Abs(moved - coordinate) < Move / 100 ? coordinate - move : moved;
    }

    /// <summary>Returns the best fifth of the members.</summary>
    private static List<Member> Best(IReadOnlyList<Member> population) =>
        [.. population.OrderBy(member => Rank(member.Curve)).Take((population.Count + Share - 1) / Share)];

    /// <summary>Returns the key that sorts members from the best to the worst, by their scores at their rung.</summary>
    private static (bool IsEnded, double Score, int Index) Rank(Curve member) =>
        (
            member.IsEnded,
            member.CanBeCopied ? member.ScoreAt(member.Rung)!.Value : double.PositiveInfinity,
            member.Index
        );
}
