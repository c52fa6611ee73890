using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Formats;

namespace DivCo.Cli.Commands;

/// <summary>The picture that belongs to the checkpoint with which a trial counts.</summary>
internal static class BestPicture
{
    /// <summary>Returns the picture's name. Empty for the latest picture, which stands in if a loop has none of its best step.</summary>
    public static async Task<string> FindAsync(ClusterConnection connection, Trial trial)
    {
        if (!trial.HasBestStep)
        {
            return "";
        }

        var name = TrialFolders.NamePicture(trial.BestStep);
        var pictures = await connection.Checkpoints.ListSamplesAsync(new() { TrialId = trial.Id }, connection.Deadline);
        return pictures.Samples.Any(sample => sample.Name == name) ? name : "";
    }
}
