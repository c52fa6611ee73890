namespace DivCo.Sweeps.Search;

/// <summary>
/// Models the metric with a Gaussian process, and proposes the point with the largest expected improvement. For trials that are still running, the
/// method uses the values that the model predicts, so that parallel trials don't end up close together.
/// </summary>
internal sealed class GaussianProcessMethod : ISearchMethod
{
    private const int Spread = 500;

    /// <summary>Maximum number of results in the model, which would otherwise be too slow. The best and the newest ones are kept.</summary>
    private const int MostKnown = 200;

    public Proposal Next(SearchSpace space, SearchResults results, Draws draws)
    {
        var dimensions = space.Dimensions.Count;
        if (results.Index < Math.Max(8, 2 * Math.Min(dimensions, 8)) || results.Finished.Count < 2 || dimensions == 0)
        {
            return new QuasiRandomMethod().Next(space, results, draws);
        }

        // 1. Fit the model. Its hyperparameters depend only on the first results, so that they rarely change.
        var finished = SelectResults(results.Finished);
        var layout = GaussianProcess.Layout.Create(space);
        var points = finished.Select(result => layout.Coordinates(result.Point)).ToList();
        var few = CountForFit(finished.Count);
        var settings = GaussianProcess.Fit(
            layout,
            [.. points.Take(few)],
            Scale.Fit(finished.Take(few)).Values,
            dimensions
        );
        var scale = Scale.Fit(finished);
        var model = new GaussianProcess(layout, [.. points], scale.Values, settings);
        var running = results
            .Running.TakeLast(MostKnown / 2)
            .Select(result => layout.Coordinates(result.Point))
            .ToList();
        if (running.Count > 0)
        {
            var expected = running.Select(point => model.Predict(point).Mean);
            model = new GaussianProcess(layout, [.. points, .. running], [.. scale.Values, .. expected], settings);
        }

        // 2. Find the best value so far, as the model predicts it. The best measured value might be noise.
        var known = finished
            .Select((result, i) => (result.Point, model.Predict(points[i]).Mean))
            .OrderBy(entry => entry.Mean)
            .ToList();
        var lowest = known[0].Mean;

        // 3. Find the largest expected improvement: first everywhere, then closer and closer around the best points.
        List<(double[] Places, double Gain)> tried = [];
        var number = 0;
        for (var i = 0; i < Spread; i++)
        {
            Try(QuasiRandomMethod.Coordinates(space, results.Seed, i, $"candidates {results.Index}"));
        }

        foreach (var (point, _) in known.Take(5))
        {
            Around([.. point.Coordinates], 0.1, 40);
            Around([.. point.Coordinates], 0.02, 20);
        }

        foreach (var deviation in (double[])[0.05, 0.02, 0.007, 0.002])
        {
            foreach (var (coordinates, _) in tried.OrderByDescending(entry => entry.Gain).Take(4).ToList())
            {
                Around(coordinates, deviation, 25);
            }
        }

        if (tried.Count == 0)
        {
            return new QuasiRandomMethod().Next(space, results, draws) with
            {
                Reason = "every combination has been tried, so one is repeated",
            };
        }

        var best = tried.MaxBy(entry => entry.Gain).Places;
        var (mean, uncertainty) = model.Predict(layout.Coordinates(space.PointAt(best)));
        return new Proposal(space.ValuesAt(best), Explain(results, finished, scale, mean, uncertainty));

        void Try(double[] coordinates)
        {
            // Skip known points: the same settings would give the same trial again.
            var point = layout.Coordinates(space.PointAt(coordinates));
            if (
                points.Exists(there => there.AsSpan().SequenceEqual(point))
                || running.Exists(there => there.AsSpan().SequenceEqual(point))
            )
            {
                return;
            }

            var (mean, deviation) = model.Predict(point);
            var z = (lowest - mean) / deviation;
            tried.Add((coordinates, deviation * ((z * Exact.Normal(z)) + Exact.Density(z))));
        }

        // Tries random points around a centre. With a larger deviation, numbers move further and categories change more often.
        void Around(double[] centre, double deviation, int count)
        {
            for (var i = 0; i < count; i++)
            {
                var coordinates = new double[dimensions];
                for (var j = 0; j < dimensions; j++)
                {
                    var isFree =
                        double.IsNaN(centre[j])
                        || (space.Dimensions[j].Categories > 0 && draws.Uniform(number++) < 2 * deviation);
                    coordinates[j] = space.Dimensions[j] switch
                    {
                        var dimension when isFree => dimension.CoordinateFrom(draws.Uniform(number++)),
                        { Categories: > 0 } => centre[j],
                        _ => Math.Clamp(centre[j] + (deviation * draws.Normal(number++)), 0, 1),
                    };
                }

                Try(coordinates);
            }
        }
    }

    /// <summary>Returns all results, or the best and the newest ones if there are too many.</summary>
    private static List<Result> SelectResults(IReadOnlyList<Result> finished) =>
        finished.Count <= MostKnown
            ? [.. finished]
            :
            [
                .. finished
                    .OrderBy(result => result.ScoreOrWorst)
                    .ThenBy(result => result.Index)
                    .Take(MostKnown / 2)
                    .Union(finished.TakeLast(MostKnown / 2))
                    .OrderBy(result => result.Index),
            ];

    /// <summary>
    /// Returns how many of the first results are used to fit the hyperparameters: the largest of 8, 10, 12, 14, 17 ... that isn't more than
    /// <paramref name="count"/>.
    /// </summary>
    private static int CountForFit(int count)
    {
        var few = Math.Min(count, 8);
        for (var next = few; next <= count; next = (int)Math.Ceiling(next * 1.15))
        {
            few = next;
        }

        return few;
    }

    private static string Explain(
        SearchResults results,
        List<Result> finished,
        Scale scale,
        double mean,
        double uncertainty
    )
    {
        var best = finished.MinBy(result => result.ScoreOrWorst)!;
        var expected = scale.ToScore(mean);
        var around = Math.Abs(scale.ToScore(mean + uncertainty) - scale.ToScore(mean));
        return $"gp: expected to reach {expected * results.Sign:G3} ± {around:G3}; best so far {best.Score * results.Sign:G3} (trial {best.Index})";
    }

    /// <summary>
    /// Scores with mean 0 and standard deviation 1, as the model needs them. Very bad scores are moved closer to the others, because they
    /// would hide all other differences.
    /// </summary>
    private sealed record Scale(double[] Values, double Median, double Distance, double Mean, double Deviation)
    {
        public static Scale Fit(IEnumerable<Result> results)
        {
            var scores = results.Select(result => result.Score).ToArray();
            var worst = scores.Where(double.IsFinite).DefaultIfEmpty(0).Max();
            var finite = scores.Select(score => double.IsFinite(score) ? score : worst).ToArray();
            var median = MedianOf(finite);
            var distance = MedianOf([.. finite.Select(score => Math.Abs(score - median))]);
            distance = distance > 0 ? distance : 1;
            var drawn = finite
                .Select(score => (score - median) / distance)
                .Select(z => z > 1 ? 1 + Exact.Ln(z) : z)
                .ToArray();
            var mean = drawn.Sum() / drawn.Length;
            var deviation = Math.Sqrt(drawn.Sum(z => (z - mean) * (z - mean)) / drawn.Length);
            deviation = deviation > 0 ? deviation : 1;
            return new Scale([.. drawn.Select(z => (z - mean) / deviation)], median, distance, mean, deviation);
        }

        /// <summary>Converts a value of the model back into a score.</summary>
        public double ToScore(double value)
        {
            var z = (value * Deviation) + Mean;
            return Median + (Distance * (z > 1 ? Exact.Exp(z - 1) : z));
        }

        private static double MedianOf(double[] numbers)
        {
            var sorted = numbers.Order().ToArray();
            return (sorted[(sorted.Length - 1) / 2] + sorted[sorted.Length / 2]) / 2;
        }
    }
}
