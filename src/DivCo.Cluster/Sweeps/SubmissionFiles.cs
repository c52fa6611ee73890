using DivCo.Api.V1;
using DivCo.Cluster.Options;
using DivCo.Cluster.Results;
using DivCo.Formats;
using DivCo.Workers;

namespace DivCo.Cluster.Sweeps;

/// <summary>The files of a sweep's folder that submissions read and write. A gateway can't write that folder itself.</summary>
internal sealed class SubmissionFiles(SweepFolder folder, SweepRecord record, ServerOptions options, TimeProvider time)
{
    /// <summary>Saves where a user's spec has the sweep's images, and links its uploads into the folder.</summary>
    public async Task SavePlaces(SweepSpec given)
    {
        if (record.State.Spec is null)
        {
            return;
        }

        var claim = record.Claim;
        await Task.Run(() => new DatasetPlaces(folder).Save(given, claim));
        await Task.Run(() => new UploadFolder(options.Results, time).LinkInto(folder, given, claim));
    }

    /// <param name="call">Null to keep the present one.</param>
    public Task SaveCall(SweepCall? call)
    {
        var claim = record.Claim;
        return Task.Run(() => call?.Write(folder, claim));
    }

    /// <summary>Returns the owner that the folder names, or else the submitter.</summary>
    public Task<(string? Name, string? Team)> FindOwner(CoordinatorState submitted) =>
        Task.Run(() => SweepFiles.FindSubmitter(folder, (submitted.SubmittedBy, submitted.Team)));

    /// <summary>
    /// Returns true if a submission must leave the sweep in the folder as it is. A run never has the record of an earlier one, and only
    /// Resume continues that sweep. But if a kill came before the last sweep.json of a finished sweep, the submission completes it.
    /// </summary>
    public async Task<bool> IsLeftByEarlierRun() =>
        options.Settings.Run is not null
        && record.State.Spec is not null
        && (record.State.Phase != SweepPhase.Succeeded || await Task.Run(() => SweepFiles.ShowSuccess(folder)));
}
