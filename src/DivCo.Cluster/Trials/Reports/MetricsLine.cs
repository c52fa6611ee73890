using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;

namespace DivCo.Cluster.Trials;

/// <summary>A line of metrics.jsonl: the metrics that a trial reported at one step.</summary>
internal sealed record MetricsLine(
    string Trial,
    int Step,
    uint Epoch,
    LineKind Kind,
    IReadOnlyDictionary<string, double> Metrics
)
{
    private static readonly JsonSerializerOptions _json = new(JsonSerializerDefaults.Web)
    {
        Converters =
        {
            new NonFiniteAsNullConverter(),
            new JsonStringEnumConverter<LineKind>(JsonNamingPolicy.SnakeCaseLower),
        },
        DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull,
        TypeInfoResolver = UntrustedJson.WithoutNulls,
    };

    /// <summary>When the line was written. </summary>
    public DateTimeOffset? At { get; init; }

    public string Write() => JsonSerializer.Serialize(this, _json);

    /// <summary>Parses a line. Null if the text is something else, such as the partial last line of a killed process.</summary>
    public static MetricsLine? Parse(ReadOnlySpan<byte> line)
    {
        try
        {
            return UntrustedJson.Parse<MetricsLine>(line, _json);
        }
        catch (InvalidDataException)
        {
            return null;
        }
    }
}
