using System.Text.Json;
using DivCo.Engine.Checkpoints;

namespace DivCo.Tasks.Evaluation;

/// <summary>Metrics of a trained model, or of real images.</summary>
/// <param name="Step">Number of completed steps. Null for real images.</param>
/// <param name="Images">
/// Number of generated images that were compared with real ones. If there were none, the number of images that were compared with each other.
/// </param>
/// <param name="Sets">Metrics grouped by the network that computed them.</param>
public sealed record EvaluationResult(int? Step, int Images, IReadOnlyList<MetricSet> Sets)
{
    private static readonly JsonSerializerOptions _json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        Converters = { new NonFiniteAsNullConverter() },
    };

    /// <inheritdoc cref="MetricSet.Merge"/>
    public IReadOnlyDictionary<string, double> Metrics => MetricSet.Merge(Sets);

    /// <summary>
    /// Returns the result as JSON. The field <c>figures</c> has all metrics by name, and <c>sets</c> has the same metrics grouped by network. NaN and
    /// infinities become null.
    /// </summary>
    public string ToJson() =>
        JsonSerializer.Serialize(
            new
            {
                Step,
                Images,
                Figures = Metrics,
                Sets = Sets.Select(set => new
                {
                    set.Net,
                    set.Against,
                    set.Direction,
                    Figures = set.Metrics,
                }),
            },
            _json
        );
}
