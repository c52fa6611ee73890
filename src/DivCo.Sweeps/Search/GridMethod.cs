namespace DivCo.Sweeps.Search;

/// <summary>Tries every combination of the listed values. The last parameter in ordinal order changes fastest.</summary>
internal sealed class GridMethod : ISearchMethod
{
    public Proposal Next(SearchSpace space, SearchResults results, Draws draws)
    {
        var number = results.Combination ?? results.Index;
        return new Proposal(space.Combination(number), $"combination {number} of the grid");
    }
}
