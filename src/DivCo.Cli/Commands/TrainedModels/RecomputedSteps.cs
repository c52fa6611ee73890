using System.Security.Cryptography;
using System.Text;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;

namespace DivCo.Cli.Commands;

/// <summary>
/// The recomputed steps of one trial, in this user's cache. No sweep reads that folder, so they never count as the trial's own checkpoints.
/// Approximations have a folder of their own.
/// </summary>
internal sealed class RecomputedSteps(OfflineTrial trial, bool areApproximate)
{
    public CheckpointFolder Folder { get; } = new(Path.Combine(CacheFolder.Steps, CreateKey(trial, areApproximate)));

    /// <summary>Returns the last checkpoint in a range of steps, after verifying it. Null if there is none.</summary>
    public WrittenCheckpoint? FindLast(int first, int last)
    {
        var name = Folder
            .ListNames()
            .LastOrDefault(name => CheckpointName.TryParse(name, out var step, out _) && step >= first && step <= last);
        try
        {
            return name is null ? null : Folder.FindIntact(name, trial.Trial.TrialHash);
        }
        catch (CheckpointException e) when (e.Fault != CheckpointFault.Storage)
        {
            trial.Terminal.WriteNotice($"discarding the steps that were recomputed earlier: {e.Message}");
            Deletion.Delete(new WorkingFolder(Folder.Root));
            return null;
        }
    }

    /// <summary>A trial that starts over with other data or hardware keeps its id and its hash, but reports other losses.</summary>
    private static string CreateKey(OfflineTrial trial, bool areApproximate)
    {
        var losses = trial.Reports.Where(report => report.Metrics.Count > 0).Take(1).SelectMany(one => one.Metrics);
        string[] parts =
        [
            trial.Folder.Root,
            $"{trial.Sweep.Status.SubmittedAt}",
            trial.Trial.Id,
            trial.Trial.TrialHash,
            $"{trial.Trial.Inexact} {areApproximate}",
            .. losses
                .Select(loss => $"{loss.Key} {BitConverter.DoubleToInt64Bits(loss.Value)}")
                .Order(StringComparer.Ordinal),
        ];
        return Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(string.Join('\n', parts))));
    }
}
