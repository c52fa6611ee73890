using DivCo.Engine.Checkpoints;
using DivCo.Tasks.Gan;

namespace DivCo.Training.Tests;

internal static class Snapshots
{
    /// <summary>Returns what a checkpoint of the copy would contain.</summary>
    public static TrainingSnapshot ToSnapshot(this StateCopy copy) =>
        new(copy.Step, Read(copy.Canonical.Weights), Read(copy.Canonical.Moments));

    /// <summary>Writes the bytes that the replica would send to another one.</summary>
    public static void Write(this BuiltInReplica replica, Stream destination)
    {
        foreach (var piece in replica.Encode())
        {
            destination.Write(piece.Span);
        }
    }

    /// <summary>Loads all tensors of a checkpoint, and verifies every byte.</summary>
    public static TrainingSnapshot Load(
        this CheckpointFolder checkpoints,
        string path,
        string trialHash,
        string? manifestSha256 = null,
        bool anyName = false
    )
    {
        var folder = Path.TrimEndingDirectorySeparator(Path.GetFullPath(path, checkpoints.Root));
        var (manifest, _) = CheckpointReader.ReadManifest(folder, trialHash, manifestSha256, anyName);
        if (manifest.Files.ContainsKey(CheckpointFolder.TrialFile))
        {
            CheckpointReader.VerifyFile(folder, CheckpointFolder.TrialFile, manifest);
        }

        return CheckpointFolder.LoadWeights(folder, manifest) with
        {
            Moments = CheckpointReader.ReadTensors(folder, CheckpointReader.OptimizerFile, manifest),
        };
    }

    private static IReadOnlyList<TensorRecord> Read(CanonicalFile tensors)
    {
        using var file = new MemoryStream();
        tensors.Write(file);
        file.Position = 0;
        return Safetensors.Read(file, file.Length);
    }
}
