namespace DivCo.Sweeps.Search;

/// <summary>All search methods. To add one, write its class and add a row here.</summary>
public static class SearchMethods
{
    public const string Auto = "auto",
        Grid = "grid",
        Random = "random";

    public static IReadOnlyList<SearchMethod> All { get; } =
    [
        new(Auto, new AutoMethod(), Learns: true),
        new("gp", new GaussianProcessMethod(), Learns: true),
        new("tpe", new TreeParzenMethod(), Learns: true),
        new("quasi_random", new QuasiRandomMethod()),
        new(Random, new RandomMethod()),
        new(Grid, new GridMethod()),
    ];

    /// <summary>Returns the method with this name. The name must be valid.</summary>
    public static SearchMethod Get(string name) => All.First(method => method.Name == name);
}
