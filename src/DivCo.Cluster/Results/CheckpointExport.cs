using System.Text;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cluster.Results;

/// <summary>The export of a stored checkpoint, for a client that has no divco.</summary>
internal static class CheckpointExport
{
    /// <summary>An export holds all weights in memory, so a server writes one at a time.</summary>
    private static readonly SemaphoreSlim _turn = new(1);

    /// <summary>Writes the export to an existing folder, and returns the names of its files.</summary>
    /// <exception cref="CheckpointException">The checkpoint is missing or damaged, of another version, or that of a user's module.</exception>
    public static async Task<IReadOnlyList<string>> WriteAsync(
        string checkpoint,
        string folder,
        CancellationToken cancel
    )
    {
        await _turn.WaitAsync(cancel);
        try
        {
            return await Task.Run(() => Write(checkpoint, folder), cancel);
        }
        finally
        {
            _turn.Release();
        }
    }

    private static IReadOnlyList<string> Write(string checkpoint, string folder)
    {
        var (manifest, _) = CheckpointReader.ReadManifest(checkpoint, trialHash: null);
        var trial = manifest.Files.ContainsKey(CheckpointReader.TrialFile)
            ? CheckpointReader.ReadFile(checkpoint, CheckpointReader.TrialFile, manifest, (file, _) =>
                TrialFile.Read(new StreamReader(file, Encoding.UTF8).ReadToEnd())
            )
            : null;
        var files =
            trial is not null && SweepSpecRules.CheckResolved(trial).Count == 0
                ? TrainingHalf.Of(trial).ExportOnServer(trial, checkpoint, manifest, folder)
                : null;
        return files
            ?? throw new CheckpointException(
                CheckpointFault.Foreign,
                checkpoint,
                "isn't from a built-in task of this version; download it, and use divco export"
            );
    }
}
