namespace DivCo.Protocol.Search;

/// <summary>All search methods. To add one, write its class and add a row here.</summary>
public static class SearchMethods
{
    public const string Auto = "auto",
        Grid = "grid",
        Population = "pbt",
        Random = "random";

    public static IReadOnlyList<SearchMethod> All { get; } =
    [
        new(Auto, "gp for the first 60 results, then tpe", new AutoMethod(), Learns: true),
        new(
            "gp",
            "models the metric and proposes the trial with the largest expected improvement; needs the fewest trials",
            new GaussianProcessMethod(),
            Learns: true
        ),
        new(
            "tpe",
            "proposes settings that good trials have in common; for any number of trials and any kind of parameter",
            new TreeParzenMethod(),
            Learns: true
        ),
        new(
            Population,
            "a population whose worst trials are replaced by copies of the best with other settings; finds settings that change during training",
            new PopulationMethod(),
            Replaces: true
        ),
        new("quasi_random", "spreads trials evenly, with fewer gaps than random", new QuasiRandomMethod()),
        new(Random, "draws each trial at random", new RandomMethod()),
        new(Grid, "tries every combination of the listed values", new GridMethod()),
    ];

    /// <summary>Returns the method with this name. The name must be valid.</summary>
    public static SearchMethod Get(string name) => All.First(method => method.Name == name);
}
