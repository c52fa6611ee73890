using DivCo.Engine.RandomNumbers;
using DivCo.Platform;

namespace DivCo.Tasks.Evaluation.Metrics;

/// <summary>
/// Result of k-means clustering: Lloyd's algorithm with k-means++ seeds (Arthur and Vassilvitskii 2007), best of several runs. The same
/// seed gives the same result.
/// </summary>
/// <param name="Centres">[k, length].</param>
/// <param name="Assignment">Index of the nearest centre for each row.</param>
/// <param name="Inertia">Sum of the squared distances between rows and their centres.</param>
internal sealed record KMeans(FeatureRows Centres, int[] Assignment, double Inertia)
{
    /// <param name="clusters">Number of clusters, at most the number of rows.</param>
    /// <exception cref="ArgumentOutOfRangeException">There are more clusters than rows, or an argument is below 1.</exception>
    public static KMeans Fit(
        FeatureRows rows,
        int clusters,
        int starts,
        int maxIterations,
        ulong seed,
        BatchRunner? runner = null
    )
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(clusters, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(clusters, rows.Count);
        ArgumentOutOfRangeException.ThrowIfLessThan(starts, 1);
        ArgumentOutOfRangeException.ThrowIfLessThan(maxIterations, 1);
        var stream = new PhiloxSequence(seed, StreamPurpose.EvaluationDraw);
        var silent = runner is null ? null : runner with { Progress = null };
        return Enumerable
            .Range(0, starts)
            .Select(start =>
            {
                runner?.Progress?.Invoke("clustering real images", (double)start / starts);
                return Run(rows, Seeds(rows, clusters, stream, (uint)start, silent), maxIterations, silent);
            })
            .MinBy(run => run.Inertia)!;
    }

    /// <summary>
    /// Returns the nearest centre of each row, and the squared distance to it. If several centres are equally near, the first one is used.
    /// </summary>
    public static (int[] Nearest, double[] SquaredDistances) Assign(
        FeatureRows rows,
        FeatureRows centres,
        BatchRunner? runner = null
    )
    {
        var nearest = new int[rows.Count];
        var squared = new double[rows.Count];
        RowProducts.SquaredDistances(rows, centres, runner, (row, distances) =>
        {
            var best = 0;
            for (var i = 1; i < distances.Length; i++)
            {
                best = distances[i] < distances[best] ? i : best;
            }

            nearest[row] = best;
            squared[row] = distances[best];
        });
        return (nearest, squared);
    }

    private static KMeans Run(FeatureRows rows, FeatureRows centres, int maxIterations, BatchRunner? runner)
    {
        var (assignment, squared) = Assign(rows, centres, runner);
        for (var iteration = 1; iteration < maxIterations; iteration++)
        {
            centres = Means(rows, assignment, squared, centres.Count);
            var before = assignment;
            (assignment, squared) = Assign(rows, centres, runner);
            if (assignment.AsSpan().SequenceEqual(before))
            {
                break;
            }
        }

        return new KMeans(centres, assignment, squared.Sum());
    }

    /// <summary>
    /// Returns the mean of each cluster. A cluster that has lost all its rows continues with the row that is farthest from its nearest centre.
    /// </summary>
    private static FeatureRows Means(FeatureRows rows, int[] assignment, double[] squared, int clusters)
    {
        var sums = new double[clusters * rows.Length];
        var counts = new int[clusters];
        for (var row = 0; row < rows.Count; row++)
        {
            counts[assignment[row]]++;
            var values = rows.Row(row);
            var sum = sums.AsSpan(assignment[row] * rows.Length, rows.Length);
            for (var i = 0; i < values.Length; i++)
            {
                sum[i] += values[i];
            }
        }

        var farthest = counts.Contains(0)
            ? Enumerable.Range(0, rows.Count).OrderByDescending(row => squared[row]).GetEnumerator()
            : null;
        var means = new float[sums.Length];
        for (var cluster = 0; cluster < clusters; cluster++)
        {
            var mean = means.AsSpan(cluster * rows.Length, rows.Length);
            if (counts[cluster] == 0 && farthest!.MoveNext())
            {
                rows.Row(farthest.Current).CopyTo(mean);
                continue;
            }

            for (var i = 0; i < mean.Length; i++)
            {
                mean[i] = (float)(sums[(cluster * rows.Length) + i] / counts[cluster]);
            }
        }

        return new FeatureRows(means, rows.Length);
    }

    /// <summary>
    /// Chooses the first centre at random. Each further centre is drawn with a probability proportional to its squared distance from the
    /// nearest chosen centre.
    /// </summary>
    private static FeatureRows Seeds(
        FeatureRows rows,
        int clusters,
        PhiloxSequence stream,
        uint start,
        BatchRunner? runner
    )
    {
        List<int> chosen = [RandomOrder.Below(rows.Count, stream, start, element: 0, time: 1)];
        var nearest = new double[rows.Count];
        nearest.AsSpan().Fill(double.PositiveInfinity);
        while (chosen.Count < clusters)
        {
            RowProducts.SquaredDistances(rows, rows.Select([chosen[^1]]), runner, (row, distances) =>
                nearest[row] = Math.Min(nearest[row], distances[0])
            );
            var place = PhiloxSequence.ToUniform(stream.Bits(1, start, 0, (uint)chosen.Count)) * nearest.Sum();
            var next = 0;
            for (; next < nearest.Length - 1 && place >= nearest[next]; next++)
            {
                place -= nearest[next];
            }

            chosen.Add(next);
        }

        return rows.Select([.. chosen]);
    }
}
