using System.Collections.Concurrent;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Diagnosis;
using DivCo.Engine.Training;
using DivCo.Platform;
using DivCo.Sweeps.Settings;

namespace DivCo.Tasks.Gan;

/// <summary>Reports the skipped updates of a built-in task, and explains the first few. Only rank 0 uses it, between two steps.</summary>
/// <remarks>
/// A replica keeps its reporter from run to run. The other ranks wait in their next collective meanwhile, and
/// <see cref="TrainingRun.ExplanationTime"/> keeps that shorter than a stall.
/// </remarks>
/// <param name="knownSkips">Returns the replica's skips, without waiting for its device.</param>
/// <param name="examine">Finds the cause of a skip, and leaves the state as it is.</param>
internal sealed class SkipReporter(
    Replica replica,
    Func<SkipHistory> knownSkips,
    Func<SkippedUpdate, Deadline, Finding> examine
)
{
    private const int MaxExaminations = 5;

    /// <summary>The hashes of the trials whose examination has cost this process a device. A second attempt would do the same.</summary>
    private static readonly ConcurrentDictionary<string, bool> _fragileTrials = [];

    private readonly List<Finding> _findings = [];
    private readonly HashSet<string> _badRows = [];
    private readonly HashSet<SkippedUpdate> _reported = [];
    private TimeSpan _spent;
    private long? _reportedTotal;

    /// <summary>Earlier runs, or the trial's source, have reported all skips up to this step.</summary>
    private int _settledStep;

    /// <summary>Prepares a run. Rank 0 reports its skips before each regular checkpoint, so only later ones may be missing.</summary>
    public void Begin()
    {
        var passed = replica.IsLoaded ? replica.Step : Math.Max(0, replica.Step - 1);
        var checkpoint = passed - (passed % replica.Config.CheckpointEvery);
        _reportedTotal = null;
        _settledStep = Math.Max(checkpoint, StartFields.GetFirstStep(replica.Config.Spec));
        _reported.RemoveWhere(skip => skip.Step > replica.Step);
    }

    /// <summary>Calls <see cref="TrainingRun.Skipped"/> for each new skip that is known without waiting.</summary>
    /// <exception cref="GpuOutOfMemoryException">The GPU has run short of memory. The trial isn't examined again.</exception>
    public void Report(TrainingRun run, CancellationToken abort)
    {
        var skips = knownSkips();
        if (skips.Total == _reportedTotal)
        {
            return;
        }

        _reportedTotal = skips.Total;
        _reported.IntersectWith(skips.Recent);
        var deadline = new Deadline(run.ExplanationTime, abort);
        foreach (var skip in skips.Recent.Where(skip => skip.Step > _settledStep && !_reported.Contains(skip)))
        {
            var rows = Explainer.NameRows(run, skip.Step, deadline);
            var finding = IsWorthExamining(run, skip, rows, deadline) ? Examine(run, skip, deadline) : null;
            var guilty = finding is null ? [] : Explainer.ListBadRows(finding, rows);
            _badRows.UnionWith(guilty);
            var text = finding is null
                ? null
                : Explanation.Write(finding, guilty, Explainer.Describe(run), isFatal: false);
            List<string> bad = [.. rows.Where(_badRows.Contains).Distinct().Take(SkipReport.MaxRows)];
            run.Skipped(new(skip.Step, skip.Update, [.. rows.Take(SkipReport.MaxRows)], bad, text));
            _reported.Add(skip);
        }
    }

    /// <summary>Returns the finding for a skip, and examines it unless that's done.</summary>
    public Finding Explain(TrainingRun run, SkippedUpdate skip, Deadline deadline) =>
        _findings.Find(known => (known.Step, known.Update) == (skip.Step, skip.Update)) ?? Examine(run, skip, deadline);

    private bool IsWorthExamining(TrainingRun run, SkippedUpdate skip, IReadOnlyList<string> rows, Deadline deadline)
    {
        if (_findings.Count == 0)
        {
            return true;
        }

        // Unless rows are to blame, the rest of a step or of a streak has the same cause.
        var last = _findings[^1];
        var isRepetition = last.Step == skip.Step || (skip.Streak > 1 && last.Cause != FaultCause.Rows);
        var hasTime = _spent < 2 * run.ExplanationTime && deadline.Left > run.ExplanationTime / 2;
        return _findings.Count < MaxExaminations && hasTime && !isRepetition && !rows.Any(_badRows.Contains);
    }

    private Finding Examine(TrainingRun run, SkippedUpdate skip, Deadline deadline)
    {
        var start = deadline.Elapsed;
        var finding = new Finding(skip.Step, skip.Update, FaultCause.Unknown);
        try
        {
            finding = _fragileTrials.ContainsKey(run.TrialHash)
                ? finding with
                {
                    Blocker = "an earlier attempt has crashed, or has run out of memory",
                }
                : examine(skip, deadline);
        }
        catch (Exception e) when (Explainer.IsHarmless(e))
        {
            finding = finding with { Blocker = TorchError.Describe(e).Split('\n')[0] };
        }
        catch (Exception e) when (e is not (OperationCanceledException or PeerLostException))
        {
            _fragileTrials[run.TrialHash] = true;
            throw;
        }

        _spent += deadline.Elapsed - start;
        _findings.Add(finding);
        return finding;
    }
}
