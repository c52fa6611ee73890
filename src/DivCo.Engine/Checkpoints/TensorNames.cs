namespace DivCo.Engine.Checkpoints;

/// <summary>Names of tensors in messages.</summary>
public static class TensorNames
{
    /// <summary>Returns the fewest names that stand for some tensors: G for all tensors of G, or G.head for all of that layer.</summary>
    /// <param name="all">All names, including the chosen ones.</param>
    public static IEnumerable<string> Shorten(IEnumerable<string> chosen, IEnumerable<string> all)
    {
        var names = chosen.ToList();
        var mixed = all.Except(names).SelectMany(ListPrefixes).ToHashSet();
        return names
            .GroupBy(name => ListPrefixes(name).FirstOrDefault(prefix => !mixed.Contains(prefix), name))
            .Select(group => group.Count() == 1 && group.Key.Contains('.') ? group.First() : group.Key);
    }

    private static IEnumerable<string> ListPrefixes(string name)
    {
        var parts = name.Split('.');
        return Enumerable.Range(1, parts.Length).Select(count => string.Join('.', parts[..count]));
    }
}
