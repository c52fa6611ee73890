namespace DivCo.Sweeps.Search;

/// <summary>
/// Chooses the next trial. Implementations are pure: the same results and random numbers give the same proposal on every machine.
/// </summary>
public interface ISearchMethod
{
    Proposal Next(SearchSpace space, SearchResults results, Draws draws);
}

/// <summary>A search method that users can choose.</summary>
/// <param name="Name">Name in sweep files.</param>
/// <param name="Learns">True if the method uses the results of other trials.</param>
public sealed record SearchMethod(string Name, ISearchMethod Method, bool Learns = false);
