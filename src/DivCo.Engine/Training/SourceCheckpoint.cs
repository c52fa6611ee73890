using System.Security.Cryptography;
using System.Text;
using DivCo.Engine.Checkpoints;
using DivCo.Sweeps.Settings;

namespace DivCo.Engine.Training;

/// <summary>Another trial's checkpoint from which a trial starts.</summary>
public static class SourceCheckpoint
{
    /// <summary>Returns the value of <c>origin</c> for a checkpoint. It covers the names of the classes, because they decide which rows are taken.</summary>
    public static string OriginOf(CheckpointManifest manifest)
    {
        var names = SHA256.HashData(Encoding.UTF8.GetBytes(string.Join('\0', manifest.ClassNames ?? [])));
        var origin = StartFields.FormatOrigin(manifest.Step, manifest.StateSha256);
        return manifest.ClassNames is null ? origin : $"{origin}-{Convert.ToHexStringLower(names, 0, 8)}";
    }
}
