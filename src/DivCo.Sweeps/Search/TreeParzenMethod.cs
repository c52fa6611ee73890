namespace DivCo.Sweeps.Search;

/// <summary>
/// Multivariate tree-structured Parzen estimator (TPE). It models the distributions of good trials and of all others, and proposes the
/// point with the highest ratio of the two densities. Running trials count among the others, so parallel trials don't end up close
/// together.
/// </summary>
internal sealed class TreeParzenMethod : ISearchMethod
{
    /// <summary>Number of trials before the method starts to learn.</summary>
    private const int Start = 10;

    private const int Candidates = 24,
        MostGood = 25,
        MostBad = 1000;

    public Proposal Next(SearchSpace space, SearchResults results, Draws draws)
    {
        if (results.Index < Start || results.Finished.Count == 0 || space.Dimensions.Count == 0)
        {
            return new QuasiRandomMethod().Next(space, results, draws);
        }

        // 1. Split the trials. The good trials are the best tenth. Of trials with equal scores, those with the lower index come first. If there are
        // too many other trials, a hash selects some of them, so that the cost doesn't grow.
        var count = Math.Min((results.Finished.Count + 9) / 10, MostGood);
        var good = Best(results.Finished, count);
        var isGood = good.Select(result => result.Index).ToHashSet();
        var others = results.Finished.Where(result => !isGood.Contains(result.Index)).Concat(results.Running).ToList();
        var bad =
            others.Count <= MostBad
                ? others
                : others
                    .OrderBy(result => Draws.Mix(results.Seed ^ Draws.Mix((ulong)result.Index)))
                    .Take(MostBad)
                    .ToList();
        var likely = new ParzenMixture(space, good);
        var unlikely = new ParzenMixture(space, [.. bad.OrderBy(result => result.Index)]);

        // 2. Draw candidates from the good trials' distribution, and take the one with the highest ratio. Points that were already tried would give
        // the same trial again, so take such a point only if there is no other.
        var best = Array.Empty<double>();
        var highest = double.NegativeInfinity;
        var isKnown = true;
        for (var candidate = 0; candidate < Candidates; candidate++)
        {
            var coordinates = likely.Draw(draws, candidate * (1 + (2 * space.Dimensions.Count)));
            var point = space.PointAt(coordinates);
            var ratio = likely.LogDensity(point) - unlikely.LogDensity(point);
            var wasTried = good.Concat(bad).Any(result => result.Point.Coordinates.SequenceEqual(point.Coordinates));
            if ((isKnown && !wasTried) || (isKnown == wasTried && ratio > highest))
            {
                best = coordinates;
                highest = ratio;
                isKnown = wasTried;
            }
        }

        var times = Exact.Exp(Math.Min(highest, 50)).ToString("0.#");
        return new Proposal(
            space.ValuesAt(best),
            $"tpe: such settings are {times} times as common among the best {good.Count} of {results.Finished.Count} trials as among the others"
        );
    }

    /// <summary>Returns the trials with the lowest scores, sorted by index.</summary>
    private static List<Result> Best(IReadOnlyList<Result> finished, int count) =>
        [.. finished.OrderBy(result => result.ScoreOrWorst).Take(count).OrderBy(result => result.Index)];
}

/// <summary>A mixture distribution: one component around each trial, and a broad component that covers the whole space.</summary>
internal sealed class ParzenMixture
{
    /// <summary>Number of newest trials with full weight. Older ones count less.</summary>
    private const int Newest = 25;

    private readonly SearchSpace _space;

    /// <summary>Weight of each component. The weights add up to 1, and the last one is that of the broad component.</summary>
    private readonly double[] _weights;

    /// <summary>Centre and width of each component, by dimension and component. The centre is NaN if the component is uniform.</summary>
    private readonly double[][] _centres,
        _widths;

    /// <summary>Logarithm of the factor that normalises the truncated normal distribution, by dimension and component.</summary>
    private readonly double[][] _scales;

    /// <param name="trials">Trials, sorted by index.</param>
    public ParzenMixture(SearchSpace space, IReadOnlyList<Result> trials)
    {
        var count = trials.Count;
        var dimensions = space.Dimensions.Count;
        _space = space;
        _weights = new double[count + 1];
        _centres = new double[dimensions][];
        _widths = new double[dimensions][];
        _scales = new double[dimensions][];
        for (var i = 0; i < count; i++)
        {
            var rising = count - Newest;
            var rise = rising > 1 ? (1 - (1.0 / count)) * i / (rising - 1) : 0;
            _weights[i] = i >= rising ? 1 : (1.0 / count) + rise;
        }

        _weights[count] = 1;
        var sum = _weights.Sum();
        for (var i = 0; i <= count; i++)
        {
            _weights[i] /= sum;
        }

        for (var j = 0; j < dimensions; j++)
        {
            _centres[j] =
            [
                .. trials.Select(trial => trial.Point.Coordinates[j]),
                space.Dimensions[j].Categories > 0 ? double.NaN : 0.5,
            ];
            _widths[j] = space.Dimensions[j].Categories > 0 ? [] : Widths(_centres[j]);
            _scales[j] =
            [
                .. _widths[j]
                    .Select(
                        (width, i) =>
                            double.IsNaN(_centres[j][i])
                                ? 0
                                : -Exact.Ln(
                                    width
                                        * Exact.RootTwoPi
                                        * (
                                            Exact.Normal((1 - _centres[j][i]) / width)
                                            - Exact.Normal(-_centres[j][i] / width)
                                        )
                                )
                    ),
            ];
        }
    }

    /// <summary>Draws a coordinate for each dimension.</summary>
    /// <param name="number">Position of the first random number in <paramref name="draws"/>. For d dimensions, 1 + 2 d numbers are
    /// used.</param>
    public double[] Draw(Draws draws, int number)
    {
        var chosen = 0;
        var rest = draws.Uniform(number);
        while (chosen < _weights.Length - 1 && rest >= _weights[chosen])
        {
            rest -= _weights[chosen++];
        }

        var coordinates = new double[_space.Dimensions.Count];
        for (var j = 0; j < coordinates.Length; j++)
        {
            var centre = _centres[j][chosen];
            var first = draws.Uniform(number + 1 + (2 * j));
            var second = draws.Uniform(number + 2 + (2 * j));
            if (double.IsNaN(centre))
            {
                coordinates[j] = _space.Dimensions[j].CoordinateFrom(first);
            }
            else if (_space.Dimensions[j].Categories is > 0 and var categories)
            {
                var others =
                    (centre + 1 + Math.Min(Math.Floor(second * (categories - 1)), Math.Max(0, categories - 2)))
                    % categories;
                coordinates[j] = first < OwnShare(categories) ? centre : others;
            }
            else
            {
                var width = _widths[j][chosen];
                var low = Exact.Normal(-centre / width);
                var high = Exact.Normal((1 - centre) / width);
                coordinates[j] = Math.Clamp(centre + (width * Exact.Quantile(low + (first * (high - low)))), 0, 1);
            }
        }

        return coordinates;
    }

    /// <summary>Returns the logarithm of the density at a point, over the parameters that the point uses.</summary>
    public double LogDensity(Point point)
    {
        var density = 0.0;
        for (var i = 0; i < _weights.Length; i++)
        {
            var exponent = 0.0;
            var factor = _weights[i];
            for (var j = 0; j < _space.Dimensions.Count; j++)
            {
                if (!point.Uses(j))
                {
                    continue;
                }

                var coordinate = point.Coordinates[j];
                var centre = _centres[j][i];
                if (_space.Dimensions[j].Categories is > 0 and var categories)
                {
                    factor *= centre switch
                    {
                        double.NaN => 1.0 / categories,
                        _ when coordinate == centre => OwnShare(categories),
                        _ => (1 - OwnShare(categories)) / (categories - 1),
                    };
                }
                else if (!double.IsNaN(centre))
                {
                    var distance = (coordinate - centre) / _widths[j][i];
                    exponent += _scales[j][i] - (0.5 * distance * distance);
                }
            }

            density += factor * Exact.Exp(exponent);
        }

        return Exact.Ln(Math.Max(density, 1e-300));
    }

    /// <summary>Returns the probability with which a component draws the category of its own trial. It's 1 if there is only one category.</summary>
    private double OwnShare(int categories) => categories == 1 ? 1 : 1 / (1 + (1.0 / _weights.Length));

    /// <summary>
    /// Returns the width of each component: the distance to the farther of its two neighbours. The outermost components have
    /// only one neighbour. The broad component is as wide as the space.
    /// </summary>
    private static double[] Widths(double[] centres)
    {
        var widths = new double[centres.Length];
        var count = centres.Length - 1;
        var order = Enumerable
            .Range(0, count)
            .Where(i => !double.IsNaN(centres[i]))
            .OrderBy(i => centres[i])
            .ThenBy(i => i)
            .ToArray();
        for (var at = 0; at < order.Length; at++)
        {
            var left = at > 0 ? centres[order[at]] - centres[order[at - 1]] : -1;
            var right = at + 1 < order.Length ? centres[order[at + 1]] - centres[order[at]] : -1;
            var width =
                order.Length == 1 ? Math.Max(centres[order[at]], 1 - centres[order[at]]) : Math.Max(left, right);
            widths[order[at]] = Math.Clamp(width, 1.0 / Math.Min(100, count + 2), 1);
        }

        widths[count] = 1;
        return widths;
    }
}
