using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Protocol;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Sweeps in the results folder that this cluster doesn't know, because they were copied there or because another cluster trained them.
/// </summary>
internal static class UnknownResults
{
    private const int MaxNamed = 5;

    /// <returns>A message for users that names the unknown sweeps, and says how to view or restore them. Null if there are none.</returns>
    public static async Task<string?> Find(IGrainFactory grains, ServerOptions options)
    {
        try
        {
            var unknown = Directory
                .EnumerateDirectories(options.Results)
                .Where(folder => File.Exists(Path.Combine(folder, SweepFolder.SpecName)))
                .Select(folder => Path.GetFileName(folder))
                .Where(SweepId.IsValid)
                .ToHashSet();
            if (unknown.Count > 0)
            {
                unknown.ExceptWith(await grains.GetGrain<ISweepCatalogGrain>(0).List("", int.MaxValue));
            }

            return unknown.Count == 0 ? null : Describe(options.Results, [.. unknown.Order(StringComparer.Ordinal)]);
        }
        catch (Exception e) when (e is OrleansException or TimeoutException || Obstacle.FromException(e) is not null)
        {
            return null; // users see the same error when they list the sweeps
        }
    }

    private static string Describe(string results, List<string> sweeps)
    {
        var named = string.Join(", ", sweeps.Take(MaxNamed));
        var others = sweeps.Count > MaxNamed ? $" and {CountText.Format(sweeps.Count - MaxNamed, "other")}" : "";
        return $"{results} has results of sweeps that this cluster doesn't know: {named}{others}; to view them, run 'divco board --results {results}'; "
            + "to add them to the records, run 'divco restore'";
    }
}
