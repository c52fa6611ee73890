using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Formats;

namespace DivCo.Engine.Checkpoints;

/// <summary>
/// Results of an evaluation, stored as <c>evaluation.json</c> in the checkpoint's folder. The evaluation runs after the checkpoint is saved,
/// so this file may appear minutes after the manifest, or never. The metrics of the checkpoint's sample images are in
/// <c>samples.json</c>, which has the same format.
/// </summary>
/// <param name="ManifestSha256">SHA-256 of the evaluated checkpoint's manifest.</param>
/// <param name="Metrics">Values by metric name.</param>
/// <param name="LeftOut">Metrics that couldn't be computed, each with the reason.</param>
/// <param name="TestSha256">SHA-256 of the prepared test images. Null if there were none.</param>
public sealed record CheckpointEvaluation(
    string ManifestSha256,
    IReadOnlyDictionary<string, double> Metrics,
    IReadOnlyDictionary<string, string> LeftOut,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] string? TestSha256 = null
)
{
    /// <summary>Name of the file in the checkpoint's folder.</summary>
    public const string FileName = "evaluation.json";

    /// <summary>Name of the file with the metrics of the sample images.</summary>
    public const string SamplesFileName = "samples.json";

    private const int MaxBytes = 1 << 20;

    private static readonly JsonSerializerOptions _json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        Converters = { new NonFiniteAsNullConverter() },
        WriteIndented = true,
        NewLine = "\n",
        TypeInfoResolver = UntrustedJson.WithoutNulls,
    };

    /// <summary>For each metric that isn't finite, the name of the first row that caused this. Null if there are none.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public IReadOnlyDictionary<string, string>? BadRows { get; init; }

    internal byte[] Encode() => [.. JsonSerializer.SerializeToUtf8Bytes(this, _json), (byte)'\n'];

    /// <summary>Reads the results for a checkpoint. Null if there are none, or if the file is damaged or belongs to another checkpoint.</summary>
    internal static CheckpointEvaluation? Read(string folder, string manifestSha256, string name = FileName)
    {
        var file = new FileInfo(Path.Combine(folder, name));
        try
        {
            return
                file is { Exists: true, Length: > 0 and <= MaxBytes }
                && UntrustedJson.Parse<CheckpointEvaluation>(File.ReadAllBytes(file.FullName), _json) is var figures
                && figures.ManifestSha256 == manifestSha256
                ? figures
                : null;
        }
        catch (Exception e) when (e is InvalidDataException or IOException or UnauthorizedAccessException)
        {
            return null; // the checkpoint counts as not evaluated
        }
    }
}
