namespace DivCo.Sweeps.Search;

/// <summary>Searches with a Gaussian process while there are few results, and with a Parzen estimator after that.</summary>
internal sealed class AutoMethod : ISearchMethod
{
    /// <summary>
    /// Number of results after which the Parzen estimator takes over. By then, both methods are equally good on noisy metrics,
    /// and the Gaussian process becomes slow.
    /// </summary>
    private const int FewResults = 60;

    private static readonly GaussianProcessMethod _few = new();
    private static readonly TreeParzenMethod _many = new();

    public Proposal Next(SearchSpace space, SearchResults results, Draws draws) =>
        (results.Finished.Count < FewResults ? (ISearchMethod)_few : _many).Next(space, results, draws);
}
