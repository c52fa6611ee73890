namespace DivCo.Cluster.Trials;

/// <summary>Values that one of a sweep's rules needs from every trial.</summary>
/// <param name="Rule">The rule as a sweep file names it.</param>
/// <param name="Steps">The steps at which the rule decides, in order. Null for all steps at which a trial computes the metrics.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record NeededValues(string Rule, IReadOnlyList<string> Metrics, IReadOnlyList<int>? Steps);
