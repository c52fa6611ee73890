using DivCo.Tasks.Evaluation;

namespace DivCo.Workers;

/// <summary>The result of <c>divco evaluate</c>.</summary>
/// <param name="Subject">Names the evaluated images, such as "step 200".</param>
/// <param name="Sets">The metrics, each group with a heading that names its features and its real images.</param>
public sealed record EvaluationReport(
    string Subject,
    int Images,
    IReadOnlyList<(string Heading, IReadOnlyDictionary<string, double> Metrics)> Sets,
    string Json
)
{
    internal static EvaluationReport Create(string subject, EvaluationResult result) =>
        new(subject, result.Images, [.. result.Sets.Select(set => (FormatHeading(set), set.Metrics))], result.ToJson());

    private static string FormatHeading(MetricSet set) =>
        $"{(set.Direction is null ? "" : $"{set.Direction}: ")}{set.Net}, against {set.Against}";
}
