using System.Diagnostics;
using DivCo.Engine.Checkpoints;

namespace DivCo.Engine.Training;

/// <summary>The part of a run that decides which states are saved, and which results they get. All ranks must make the same calls.</summary>
/// <param name="recorder">Null on all ranks but 0.</param>
/// <param name="results">Null on all ranks but 0.</param>
internal sealed class RunCheckpoints(
    TrainingRun run,
    CheckpointRecorder? recorder,
    CheckpointResults? results,
    RunMeasurement measurement,
    ReportedMetrics metrics,
    PauseExchange exchange,
    CancellationToken abort
)
{
    /// <summary>Number of checkpoints whose results may be unfinished before the training waits, so that checkpoints don't pile up on disk.</summary>
    private const int ResultsBacklog = 2;

    /// <summary>The newest step that has a checkpoint. A stop before the next step needs no other.</summary>
    private int? _savedStep;

    /// <summary>Total time that the steps have waited for checkpoints and their results.</summary>
    public TimeSpan Waited => recorder?.Waited + results?.Waited ?? TimeSpan.Zero;

    private Replica Replica => run.Replica;

    /// <summary>Returns the checkpoints that earlier runs have saved up to the current step, oldest first. Reads only their manifests and metrics.</summary>
    public static List<WrittenCheckpoint> FindCheckpoints(TrainingRun run)
    {
        List<WrittenCheckpoint> found = [];
        foreach (var name in run.Checkpoints.ListNames())
        {
            try
            {
                var checkpoint = run.Checkpoints.Find(name, run.TrialHash);
                if (checkpoint.Manifest.Step <= run.Replica.Step)
                {
                    found.Add(checkpoint);
                }
            }
            catch (CheckpointException e)
            {
                run.CheckpointUnreadable(e);
            }
        }

        return found;
    }

    /// <summary>
    /// Completes what earlier runs left undone. Each checkpoint up to the current step is reported again, and those of fixed steps get
    /// the results that they lack. If the current state should have a checkpoint but has none, it's saved.
    /// </summary>
    public void CompleteEarlierRuns()
    {
        var isSaved = run.IsFirstRank && CompleteAll(FindCheckpoints(run));
        if (Replica.Updates > 0 && exchange.Gather([Convert.ToByte(isSaved)])[0][0] != 0)
        {
            _savedStep = Replica.Step;
        }

        measurement.EndCompletion();

        // Results that an earlier run left undone would block rank 0 in the middle of a step, where the others can't wait for long.
        if (run.Communicator.Size > 1 && Replica.Updates > 0)
        {
            exchange.WaitForResults(unfinished: 0, abort);
        }
    }

    public void Save(DueWork due)
    {
        if (due.Checkpoint)
        {
            Prepare();
            var isNew = Replica.Step != _savedStep;
            var saved = isNew ? recorder?.Save(metrics.ReadLatest(), abort) : null;
            Replica.UnsavedTime = TimeSpan.Zero;
            _savedStep = Replica.Step;
            if (isNew)
            {
                Measure(saved, due);
            }

            exchange.WaitForResults(ResultsBacklog, abort);
        }
        else if (due.Recovery)
        {
            SaveForRecovery();
        }
    }

    /// <summary>Waits until all checkpoints are on disk, with their results. Only rank 0 waits, so it may call this alone.</summary>
    public void Flush()
    {
        recorder?.Flush(abort);
        results?.Wait(unfinished: 0, abort);
    }

    /// <summary>Waits for the last checkpoint, and returns the run's outcome.</summary>
    public TrainingOutcome Finish()
    {
        var waited = Waited;
        var flushing = Stopwatch.GetTimestamp();
        Flush();
        var flushed = run.IsFirstRank ? Stopwatch.GetElapsedTime(flushing) : TimeSpan.Zero;
        return new TrainingOutcome(Replica.Step, Stopped: Replica.Step < Replica.Config.Steps)
        {
            CheckpointWait = waited + flushed,
            CheckpointFlush = flushed,
        };
    }

    private void Measure(Task<WrittenCheckpoint?>? saved, DueWork due)
    {
        if (!due.Measurement || Replica.Step <= run.UnmeasuredUntil)
        {
            results?.ReportWithoutSamples(saved!);
            return;
        }

        using var measuring = new MeasuringScope(Replica.Step);
        measurement.Measure(saved, isLast: due.End == RunEnd.Close);
    }

    // A state that has diverged isn't saved. It ends the trial only at a fixed step, so that every run fails in the same way.
    private void SaveForRecovery()
    {
        var hasDiverged = Replica.FindDivergence(checksState: true) is not null;
        RankComparison.Check(run, exchange, hasDiverged, comparesStates: true);
        Replica.UnsavedTime = TimeSpan.Zero;
        if (!hasDiverged)
        {
            Prepare();
            _savedStep = Replica.Step;
            results?.ReportWithoutSamples(recorder!.Save(metrics.ReadLatest(), abort));
        }
    }

    private void Prepare()
    {
        Replica.PrepareCheckpoint();
        run.Halt?.Release();
    }

    /// <summary>Returns true if the current state has a checkpoint now.</summary>
    private bool CompleteAll(List<WrittenCheckpoint> found)
    {
        var saved = SaveIfMissing(found);
        foreach (var checkpoint in found.Where(one => saved is null || one.Manifest.Step < Replica.Step))
        {
            Complete(Task.FromResult<WrittenCheckpoint?>(checkpoint), checkpoint.Manifest.Step, checkpoint);
        }

        if (saved is not null)
        {
            Complete(saved, Replica.Step, found: null);
        }

        return saved is not null || found.Exists(one => one.Manifest.Step == Replica.Step);
    }

    /// <summary>Returns null if the current state needs no checkpoint, or has one.</summary>
    private Task<WrittenCheckpoint?>? SaveIfMissing(List<WrittenCheckpoint> found)
    {
        var step = Replica.Step;
        var isDue = Replica.IsAtRegularCheckpoint;

        // At the end, don't rely on a checkpoint that nobody has verified: this is the last chance to save the state.
        var isMissing = step == run.LastStep || (isDue && found.TrueForAll(one => one.Manifest.Step < step));
        if (!isMissing || Replica.IsLoaded)
        {
            return null;
        }

        if (Replica.FindDivergence(checksState: true) is { } divergence)
        {
            throw Explainer.Explain(run, divergence, abort);
        }

        return recorder!.Save(Replica.ReadHistory().ListMetrics(), abort);
    }

    private void Complete(Task<WrittenCheckpoint?> saved, int step, WrittenCheckpoint? found)
    {
        var isRegular = step == Replica.Config.Steps || step % Replica.Config.CheckpointEvery == 0;
        if (isRegular && step > run.UnmeasuredUntil)
        {
            measurement.Complete(saved, step, found);
        }
        else
        {
            results!.ReportWithoutSamples(saved);
        }
    }
}
