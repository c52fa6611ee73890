using DivCo.Api.V1;

namespace DivCo.Sweeps.Search;

/// <summary>All stopping rules. To add one, write its class and add a row here.</summary>
public static class StoppingRules
{
    public static IReadOnlyList<StoppingRule> All { get; } =
    [
        new(
            "asha",
            "compares trials at certain steps, pauses all but the best share, and resumes paused ones later",
            new HalvingRule()
        ),
        new("median", "stops trials that are worse than the median of the others at the same step", new MedianRule()),
    ];

    /// <summary>Returns true if a sweep's <c>early_terminate</c> asks for one of these rules. With only <c>patience</c>, no trials are compared.</summary>
    public static bool ComparesTrials(SweepSpec spec) => ComparesTrials(spec.EarlyTerminate);

    /// <inheritdoc cref="ComparesTrials(SweepSpec)"/>
    public static bool ComparesTrials(EarlyTerminate? rule) => rule is { HasType: true } or { HasPatience: false };

    /// <summary>Returns the rule with this name. The name must be valid.</summary>
    public static IStoppingRule Get(string name) => All.First(rule => rule.Name == name).Rule;
}
