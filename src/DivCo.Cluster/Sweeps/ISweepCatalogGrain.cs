namespace DivCo.Cluster.Sweeps;

/// <summary>The grain that knows the ids of all sweeps: those that were submitted, and those in the results folder. Its key is 0.</summary>
public interface ISweepCatalogGrain : IGrainWithIntegerKey
{
    Task Add(string id);

    Task Remove(string id);

    /// <summary>Returns the ids that follow <paramref name="after"/> sorted by their characters, at most <paramref name="count"/> of them.</summary>
    Task<IReadOnlyList<string>> List(string after, int count);
}
