namespace DivCo.Sweeps.Search;

/// <summary>
/// Spreads points evenly with the sequence of Roberts: multiples of the powers of one irrational number. Each point depends only on its
/// index, so restarts and gaps don't change the others.
/// </summary>
internal sealed class QuasiRandomMethod : ISearchMethod
{
    public Proposal Next(SearchSpace space, SearchResults results, Draws draws) =>
        new(
            space.ValuesAt(Coordinates(space, results.Seed, results.Index)),
            $"point {results.Index} of a sequence that covers the search space evenly"
        );

    /// <summary>Returns the point with this index.</summary>
    /// <param name="purpose">Name of the sequence. Sequences with different names are independent, even if their seed is the same.</param>
    public static double[] Coordinates(SearchSpace space, ulong seed, int index, string purpose = "spread")
    {
        var coordinates = new double[space.Dimensions.Count];
        var ratio = Ratio(space.Dimensions.Count);
        var shifts = new Draws(seed, 0, purpose);
        var power = 1.0;
        for (var j = 0; j < coordinates.Length; j++)
        {
            power /= ratio;
            var u = shifts.Uniform(j) + ((index + 1) * power);
            coordinates[j] = space.Dimensions[j].CoordinateFrom(u - Math.Floor(u));
        }

        return coordinates;
    }

    /// <summary>Returns the solution above 1 of x^(d + 1) = x + 1.</summary>
    private static double Ratio(int dimensions)
    {
        var low = 1.0;
        var high = 2.0;
        for (var turn = 0; turn < 60; turn++)
        {
            var middle = (low + high) / 2;
            var power = 1.0;
            for (var n = 0; n <= dimensions; n++)
            {
                power *= middle;
            }

            if (power < middle + 1)
            {
                low = middle;
            }
            else
            {
                high = middle;
            }
        }

        return low;
    }
}
