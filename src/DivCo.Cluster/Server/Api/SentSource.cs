using DivCo.Cluster.Results;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Server;

/// <summary>A step that a client has recomputed for <c>start_from</c>. It's a checkpoint in a temporary folder until the new sweep has linked it.</summary>
/// <param name="manifest">The content of its manifest.json. Its tensors are among the uploads.</param>
internal sealed class SentSource(ReadOnlyMemory<byte> manifest, UploadFolder uploads) : IDisposable
{
    /// <summary>Has the layout of a sweep, because a source is checked for links up to its sweep's folder.</summary>
    private readonly SweepFolder _folder = new(uploads.PathOf($"{Guid.NewGuid():N}"));

    /// <inheritdoc cref="CheckpointFolder.Assemble" path="/exception"/>
    public WrittenCheckpoint Assemble() =>
        new CheckpointFolder(_folder.GetTrial(0).Checkpoints).Assemble(manifest, sha256 =>
            uploads.PathOf(sha256 + UploadFields.WeightsEnding)
        );

    public void Dispose() => Deletion.Delete(new WorkingFolder(_folder.Root));
}
