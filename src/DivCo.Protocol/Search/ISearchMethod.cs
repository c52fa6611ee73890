namespace DivCo.Protocol.Search;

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
/// <param name="Replaces">
/// True for methods such as pbt, which start a fixed number of parallel trials, and later only replace those that ended.
/// </param>
public sealed record SearchMethod(string Name, ISearchMethod Method, bool Learns = false, bool Replaces = false);
