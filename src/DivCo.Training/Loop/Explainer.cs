using System.Collections.Concurrent;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Training.Children;
using DivCo.Training.Diagnosis;
using DivCo.Training.Hardware;
using DivCo.Training.Settings;

namespace DivCo.Training.Loop;

/// <summary>Reports a trial's skipped updates, and explains the first few and a divergence. Only rank 0 uses it, between two steps.</summary>
/// <remarks>
/// A replica keeps its explainer from run to run. The other ranks wait in their next collective meanwhile, and
/// <see cref="TrainingRun.ExplanationTime"/> keeps that shorter than a stall.
/// </remarks>
internal sealed class Explainer
{
    private const int MaxExaminations = 5;

    /// <summary>The hashes of the trials whose examination has cost this process a child or a device. A second attempt would do the same.</summary>
    private static readonly ConcurrentDictionary<string, bool> _fragileTrials = [];

    private readonly List<Finding> _findings = [];
    private readonly HashSet<string> _badRows = [];
    private readonly HashSet<SkippedUpdate> _reported = [];
    private TimeSpan _spent;

    /// <summary>Earlier runs, or the trial's source, have reported all skips up to this step.</summary>
    private int _settledStep;

    /// <summary>Prepares a run. Rank 0 reports its skips before each regular checkpoint, so only later ones may be missing.</summary>
    public void Begin(Replica replica)
    {
        var passed = replica.IsLoaded ? replica.Step : Math.Max(0, replica.Step - 1);
        var checkpoint = passed - (passed % replica.Config.CheckpointEvery);
        if (replica.Validates && replica.ReadHistory().Validation is { } latest)
        {
            checkpoint = Math.Max(checkpoint, latest.Step <= passed ? latest.Step : latest.Step - latest.Gap);
        }

        _settledStep = Math.Max(checkpoint, StartFields.GetFirstStep(replica.Config.Spec));
        _reported.RemoveWhere(skip => skip.Step > replica.Step);
    }

    /// <summary>Calls <see cref="TrainingRun.Skipped"/> for each new one of the <see cref="Replica.KnownSkips"/>.</summary>
    /// <exception cref="ChildException">The child has ended, or its GPU has run short of memory. The trial isn't examined again.</exception>
    /// <exception cref="GpuOutOfMemoryException">The GPU has run short of memory. The trial isn't examined again.</exception>
    public void ReportSkips(TrainingRun run, CancellationToken abort)
    {
        var skips = run.Replica.KnownSkips;
        _reported.IntersectWith(skips.Recent);
        var deadline = new Deadline(run.ExplanationTime, abort);
        foreach (var skip in skips.Recent.Where(skip => skip.Step > _settledStep && !_reported.Contains(skip)))
        {
            var rows = NameRows(run, skip.Step, deadline);
            var finding = IsWorthExamining(run, skip, rows, deadline) ? Examine(run, skip, deadline) : null;
            rows = finding?.SkippedIn is null ? rows : NameRows(run, finding.Step, deadline);
            var guilty = finding is null ? [] : ListBadRows(finding, rows);
            _badRows.UnionWith(guilty);
            var text = finding is null ? null : Explanation.Write(finding, guilty, Describe(run), isFatal: false);
            List<string> bad = [.. rows.Where(_badRows.Contains).Distinct().Take(SkipReport.MaxRows)];
            run.Skipped(new(skip.Step, skip.Update, [.. rows.Take(SkipReport.MaxRows)], bad, text));
            _reported.Add(skip);
        }
    }

    /// <summary>Returns the exception that ends the trial. Never throws. The replica must be discarded afterwards.</summary>
    /// <remarks>It may load a checkpoint into the replica, so no other thread may use that any more.</remarks>
    public DivergedException Explain(TrainingRun run, Divergence divergence, CancellationToken abort)
    {
        var trial = Describe(run);
        var deadline = new Deadline(run.ExplanationTime, abort);
        try
        {
            var finding = divergence.FirstSkip is { } skip
                ? _findings.Find(known => (known.SkippedIn ?? known.Step, known.Update) == (skip.Step, skip.Update))
                    ?? Examine(run, skip, deadline)
                : ExamineState(run, deadline);
            var rows =
                finding.BadPositions.Count > 0 ? NameRows(run, finding.Step, new(run.ExplanationTime, abort)) : [];
            var explanation = Explanation.Write(finding, ListBadRows(finding, rows), trial, isFatal: true);
            return divergence.ToException(explanation, finding.Cause);
        }
#pragma warning disable CA1031 // The trial ends anyway, and its divergence matters more than any failure to explain it.
        catch (Exception e)
#pragma warning restore CA1031
        {
            var reason = TorchError.Describe(e).Split('\n')[0];
            return divergence.ToException($"The cause wasn't found: {reason}.\n{Explanation.AdviseBlindly(trial)}");
        }
    }

    /// <summary>Returns the exception for a divergence whose message no user reads, so that it needs no examination.</summary>
    public static DivergedException Summarize(TrainingRun run, Divergence divergence) =>
        divergence.ToException(Explanation.AdviseBlindly(Describe(run)));

    private static TrialFacts Describe(TrainingRun run)
    {
        var config = run.Replica.Config;
        return new(
            run.Communicator.Quorum.TrialId,
            StartFields.GetFirstStep(config.Spec),
            HasOwnCode: config.Step is not null,
            run.Replica.ListRates()
        );
    }

    private static List<string> ListBadRows(Finding finding, IReadOnlyList<string> rows) =>
        [.. finding.BadPositions.Where(at => at < rows.Count).Select(at => rows[at]).Distinct()];

    /// <summary>Returns false if the replica can't go on as it is after an exception.</summary>
    private static bool IsHarmless(Exception failure) =>
        failure is not (OperationCanceledException or GpuOutOfMemoryException or ChildException or PeerLostException);

    private static IReadOnlyList<string> NameRows(TrainingRun run, int step, Deadline deadline)
    {
        try
        {
            return run.Replica.NameRows(step, deadline);
        }
        catch (Exception e) when (IsHarmless(e))
        {
            return [];
        }
    }

    /// <summary>Computes the steps since the last checkpoint again, on this rank alone, until one spoils the state.</summary>
    private static Finding ExamineState(TrainingRun run, Deadline deadline)
    {
        var replica = run.Replica;
        var end = replica.Step;
        deadline.Check();
        if (RunCheckpoints.FindCheckpoints(run).LastOrDefault(one => one.Manifest.Step < end) is { } checkpoint)
        {
            replica.Load(run.Checkpoints, checkpoint.Path, run.TrialHash);
        }
        else if (replica.Config.Spec.HasOrigin)
        {
            (run.StartFromSource ?? throw new ExaminationException("the trial's source is unknown"))();
        }
        else
        {
            replica.Reset();
        }

        var all = run.Communicator.Quorum;
        var quorum = new Quorum(
            all.TrialId,
            all.Epoch,
            [run.Communicator.Device],
            [all.Addresses[run.Communicator.Rank]]
        );
        using var communicator = new ExchangeHub().Join(quorum, 0, ExchangeTimeouts.Default, deadline.Abort);
        var memory = all.Size > 1 ? ActivationMemory.OneShard : run.ActivationMemory;
        using var steps = replica.OpenSteps(
            run with
            {
                Communicator = communicator,
                ActivationMemory = memory,
                Halt = null,
            }
        );
        while (replica.Step < end)
        {
            try
            {
                deadline.Check();
            }
            catch (ExaminationException e)
            {
                throw new ExaminationException($"the state was finite up to step {replica.Step}, but {e.Message}");
            }

            if (replica.WatchStep(() => steps.Run(() => false, deadline.Abort)) is { } finding)
            {
                return finding;
            }
        }

        throw new ExaminationException(
            "the state stayed finite when these steps were computed again, so the device may be faulty"
        );
    }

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
                : run.Replica.Examine(skip, deadline);
        }
        catch (Exception e) when (IsHarmless(e))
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
