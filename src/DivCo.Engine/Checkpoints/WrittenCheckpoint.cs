namespace DivCo.Engine.Checkpoints;

/// <summary>A checkpoint that has been flushed to disk.</summary>
/// <param name="Name">Folder name, such as <c>step-000200-e8</c>.</param>
/// <param name="Path">Full path of the folder.</param>
/// <param name="ManifestSha256">SHA-256 of manifest.json. All files of the checkpoint can be verified with it.</param>
/// <param name="Manifest">Content of manifest.json.</param>
public sealed record WrittenCheckpoint(string Name, string Path, string ManifestSha256, CheckpointManifest Manifest)
{
    /// <summary>Results of an evaluation. Null if the checkpoint wasn't evaluated, or if the evaluation hasn't finished.</summary>
    public CheckpointEvaluation? Evaluation { get; init; }

    /// <summary>Metrics of the checkpoint's sample images, or of a loop's validation after it was saved. Null if they haven't been computed yet.</summary>
    public CheckpointEvaluation? Samples { get; init; }

    /// <summary>True if the checkpoint has the metrics of its sample images, or those of a loop's validation.</summary>
    public bool HasSampleMetrics => Samples is not null || Validation is not null;

    /// <summary>Metrics from the manifest, the validation, the sample images and the evaluation.</summary>
    public IReadOnlyDictionary<string, double> Metrics =>
        new SortedDictionary<string, double>(
            Manifest
                .Metrics.Concat(Validation ?? new Dictionary<string, double>())
                .Concat(Samples?.Metrics ?? new Dictionary<string, double>())
                .Concat(Evaluation?.Metrics ?? new Dictionary<string, double>())
                .DistinctBy(metric => metric.Key)
                .ToDictionary(),
            StringComparer.Ordinal
        );

    /// <summary>Null unless the checkpoint's step has ended with a validation.</summary>
    private IReadOnlyDictionary<string, double>? Validation =>
        Manifest.Validation?.Step == Manifest.Step ? Manifest.Validation.Metrics : null;
}
