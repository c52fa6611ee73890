using DivCo.EndToEnd.Tests;
using Xunit.Sdk;
using Xunit.v3;

[assembly: TestCollectionOrderer(typeof(LongestFirst))]

namespace DivCo.EndToEnd.Tests;

/// <summary>
/// Starts the tests of the Python package first. Some of their classes take many minutes.
/// After a late start, these would run alone at the end. The other classes keep xUnit's order.
/// </summary>
public sealed class LongestFirst : ITestCollectionOrderer
{
    public IReadOnlyCollection<T> OrderTestCollections<T>(IReadOnlyCollection<T> testCollections)
        where T : ITestCollection
    {
        var usualOrder = DefaultTestCollectionOrderer.Instance.OrderTestCollections(testCollections);
        return [.. usualOrder.OrderByDescending(collection => IsLongest(collection))];
    }

    private static bool IsLongest(ITestCollection collection) =>
        collection.TestCollectionDisplayName.Contains("Scenarios.Python", StringComparison.Ordinal);
}
