namespace DivCo.Sweeps.Search;

/// <summary>
/// Functions for sweeps with several metrics. They find the trials that no other trial beats, and combine metrics into one score for
/// methods that need a single one.
/// </summary>
public static class Goals
{
    /// <summary>
    /// Returns the indices of the Pareto front: the trials for which no other trial is as good in every metric and better in one. Of trials with
    /// equal scores, only the first counts.
    /// </summary>
    /// <param name="scores">
    /// Scores of each trial, one for each metric. Lower is better. Trials with NaN or infinite scores are never on the front.
    /// </param>
    public static IReadOnlyList<int> Front(IReadOnlyList<IReadOnlyList<double>> scores)
    {
        List<int> front = [];

        // In this order, no trial is beaten by a later one.
        foreach (
            var i in Enumerable
                .Range(0, scores.Count)
                .Where(i => scores[i].All(double.IsFinite))
                .Order(Comparer<int>.Create((a, b) => Compare(scores[a], scores[b])))
                .ThenBy(i => i)
        )
        {
            if (!front.Exists(member => scores[member].Zip(scores[i]).All(pair => pair.First <= pair.Second)))
            {
                front.Add(i);
            }
        }

        front.Sort();
        return front;
    }

    /// <summary>Draws random weights that add up to 1, with a uniform distribution. So each trial searches another part of the front.</summary>
    public static double[] Weights(Draws draws, int count)
    {
        var weights = Enumerable.Range(0, count).Select(k => -Exact.Ln(draws.Uniform(k))).ToArray();
        var sum = weights.Sum();
        return [.. weights.Select(weight => weight / sum)];
    }

    /// <summary>
    /// Returns one score for each trial (augmented Chebyshev scalarisation). Each metric is scaled to [0, 1] and weighted. The score is the largest
    /// of these values, plus a small part of their sum.
    /// </summary>
    public static double[] Combine(IReadOnlyList<IReadOnlyList<double>> scores, IReadOnlyList<double> weights)
    {
        var finite = scores.Where(score => score.All(double.IsFinite)).ToList();
        var low = weights.Select((_, k) => finite.Select(score => score[k]).DefaultIfEmpty(0).Min()).ToArray();
        var high = weights.Select((_, k) => finite.Select(score => score[k]).DefaultIfEmpty(1).Max()).ToArray();
        return
        [
            .. scores.Select(score =>
            {
                if (!score.All(double.IsFinite))
                {
                    return double.NaN;
                }

                var largest = 0.0;
                var sum = 0.0;
                for (var k = 0; k < weights.Count; k++)
                {
                    var weighted = weights[k] * (high[k] > low[k] ? (score[k] - low[k]) / (high[k] - low[k]) : 0);
                    largest = Math.Max(largest, weighted);
                    sum = sum + weighted;
                }

                return largest + (0.05 * sum);
            }),
        ];
    }

    private static int Compare(IReadOnlyList<double> a, IReadOnlyList<double> b)
    {
        for (var k = 0; k < a.Count; k++)
        {
            if (a[k] != b[k])
            {
                return a[k].CompareTo(b[k]);
            }
        }

        return 0;
    }
}
