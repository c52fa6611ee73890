using DivCo.Api.V1;
using DivCo.Cluster.Options;
using DivCo.Cluster.Results;
using DivCo.Formats;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The description of a sweep without a server. <c>sweep.json</c> is only a copy of what <see cref="SweepView"/> returned at some time.
/// Unless it's final, that class describes the sweep again, from its decisions and its checkpoints.
/// </summary>
internal static class StoredSweep
{
    /// <summary>Returns a value that changes when <see cref="Read"/> may give another answer.</summary>
    public static (DateTime Summary, DateTime Decisions, DateTime Trials) ReadVersion(SweepFolder folder)
    {
        var trials = folder.ListTrials().Select(folder.GetTrial).SelectMany(one => new[] { one.Root, one.Checkpoints });
        return (
            File.GetLastWriteTimeUtc(folder.Summary),
            File.GetLastWriteTimeUtc(folder.Decisions),
            trials.Select(Directory.GetLastWriteTimeUtc).DefaultIfEmpty().Max()
        );
    }

    /// <summary>Returns the sweep with all its trials. If its decisions are damaged or from another version, returns sweep.json as it is.</summary>
    /// <inheritdoc cref="SweepFiles.Read" path="/exception"/>
    public static Sweep Read(SweepFolder folder)
    {
        var written = SweepFiles.Read(folder);
        try
        {
            var decisions = new DecisionFile(folder, NullLogger.Instance);
            var live = new LiveTrials(TimeProvider.System, NullLogger.Instance);
            live.BumpRevision(decisions.ReadLast()?.Turn ?? 0, []);
            var isBehind = written.Status.Revision < (ulong)live.Revision;
            if ((!isBehind && IsFinal(written, folder)) || decisions.Read() is not { Spec: not null } decided)
            {
                return written;
            }

            var state = Complete(decided, folder);
            var isSimulated = written.Status.Reason.StartsWith(Simulation.Name, StringComparison.Ordinal);
            var sweep = new SweepView(folder, live, isSimulated).Create(state, state.Trials);
            KeepRevisions(sweep.Status, written.Status);
            return !isBehind && written.Status.State == State.Interrupted ? InterruptedSweep.Of(sweep) : sweep;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return written;
        }
    }

    /// <summary>A deletion without a server doesn't change sweep.json, and the files of earlier releases lack the trials' results.</summary>
    private static bool IsFinal(Sweep written, SweepFolder folder) =>
        written.HasEnded()
        && written.Status.Trials.All(trial =>
            (trial.HasResultStep || !trial.HasValue) && trial.Deleted == folder.IsDeleted(TrialId.Parse(trial.Id).Index)
        );

    private static CoordinatorState Complete(CoordinatorState decided, SweepFolder folder)
    {
        var deleted = Enumerable.Range(0, decided.Trials.Count).Where(folder.IsDeleted);
        var state = UnreportedWork.AddTo(decided, UnreportedWork.Read(decided, folder));
        return SweepControl.MarkDeleted(state, deleted);
    }

    /// <summary>Keeps the revisions growing with those of sweep.json, so that open pages only load the trials that have changed.</summary>
    private static void KeepRevisions(SweepStatus status, SweepStatus written)
    {
        status.Revision = Math.Max(status.Revision, written.Revision);
        foreach (var (index, trial) in status.Trials.Index())
        {
            var old = written.Trials.ElementAtOrDefault(index);
            var isSame = (old?.State, old?.Step, old?.ResultStep) == (trial.State, trial.Step, trial.ResultStep);
            trial.Revision = isSame ? old!.Revision : status.Revision;
        }
    }
}
