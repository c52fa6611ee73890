using System.Diagnostics;
using DivCo.Children;
using DivCo.Formats;
using DivCo.Loops;
using DivCo.Sweeps.Settings;
using Microsoft.Extensions.Logging;

namespace DivCo.Workers;

/// <summary>A worker of a loop's trial on a server. It keeps the loop's inputs equal to those of the sweep's other trials.</summary>
/// <param name="claim">The right to write into the sweep's folder. Null to write without a check.</param>
public sealed class LoopWorker(TrialId trial, SweepFolder sweep, SweepClaim? claim, TimeProvider time, ILogger log)
{
    public required Trust Trust { get; init; }

    /// <summary>True if the sweep may have been submitted from a machine with other libraries.</summary>
    public required bool IsShared { get; init; }

    internal SweepFolder Sweep => sweep;

    /// <summary>Returns a warning if the replica has other libraries than the sweep's submitter. Otherwise null.</summary>
    internal string? CompareLibraries(PythonReplica replica) =>
        IsShared
        && SweepCall.Read(sweep)?.Step is { } submitted
        && replica.CompareLibraries(submitted) is [_, ..] differences
            ? $"trains with other libraries than its submitter has: {string.Join(", ", differences)}; to choose others, set {ClusterFields.Python} or {ClusterFields.Groups}"
            : null;

    /// <summary>Throws if the replica's inputs aren't those of the sweep's start.</summary>
    internal void ShareInputs(PythonReplica replica)
    {
        // A call that continues a sweep starts new servers, perhaps after it has copied the files.
        using var server = Process.GetCurrentProcess();
        SaveReads(() =>
        {
            DateTimeOffset[] starts = [server.StartTime, File.GetLastWriteTimeUtc(sweep.SpecPath)];
            PythonStepInputs.Share(replica, trial.Index, claim, starts.Max(), time.GetUtcNow());
        });
    }

    /// <inheritdoc cref="PythonStepInputs.ShareLate" path="/summary"/>
    internal void ShareLateReads(IReadOnlyList<StepRead> reads) =>
        SaveReads(() => PythonStepInputs.ShareLate(reads, sweep, claim));

    private void SaveReads(Action save)
    {
        try
        {
            save();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The training waits for a full or lost disk by itself, and the next child saves them.
            log.LogWarning("{Trial}: can't save which files it has read: {Cause}", $"{trial}", e.Message);
        }
    }
}
