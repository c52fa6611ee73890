using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Diagnosis;
using DivCo.Platform;
using DivCo.Sweeps.Settings;

namespace DivCo.Engine.Training;

/// <summary>Explains the divergence of a trial. Only rank 0 examines it, alone.</summary>
public static class Explainer
{
    /// <summary>Returns the exception that ends the trial. Never throws. The replica must be discarded afterwards.</summary>
    /// <remarks>It may load a checkpoint into the replica, so no other thread may use that any more.</remarks>
    public static DivergedException Explain(TrainingRun run, Divergence divergence, CancellationToken abort)
    {
        var trial = Describe(run);
        try
        {
            var finding = divergence.ExamineSkip is { } examine
                ? examine(run, new(run.ExplanationTime, abort))
                : ExamineState(run, abort);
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
            var replay = trial.HasOwnCode
                ? " In Python, trial.replay(STEP) explains a step that spoils the state."
                : "";
            return divergence.ToException(
                $"The cause wasn't found: {reason}.\n{Explanation.AdviseBlindly(trial)}{replay}"
            );
        }
    }

    /// <summary>Returns the exception for a divergence whose message no user reads, so that it needs no examination.</summary>
    public static DivergedException Summarize(TrainingRun run, Divergence divergence) =>
        divergence.ToException(Explanation.AdviseBlindly(Describe(run)));

    public static TrialFacts Describe(TrainingRun run)
    {
        var config = run.Replica.Config;
        return new(
            run.Communicator.Quorum.TrialId,
            StartFields.GetFirstStep(config.Spec),
            HasOwnCode: config.Step is not null,
            run.Replica.ListRates()
        );
    }

    public static List<string> ListBadRows(Finding finding, IReadOnlyList<string> rows) =>
        [.. finding.BadPositions.Where(at => at < rows.Count).Select(at => rows[at]).Distinct()];

    /// <summary>Returns false if the replica can't go on as it is after an exception.</summary>
    public static bool IsHarmless(Exception failure) =>
        failure is not (OperationCanceledException or GpuOutOfMemoryException or ProcessException or PeerLostException);

    public static IReadOnlyList<string> NameRows(TrainingRun run, int step, Deadline deadline)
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
    private static Finding ExamineState(TrainingRun run, CancellationToken abort)
    {
        var deadline = new Deadline(run.ExplanationTime + run.RecomputationTime, abort)
        {
            IsStopped = run.StopRequested,
        };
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
                Route = run.Route with { Warning = _ => { } },
            }
        );
        return replica.FindSpoilingStep(steps, end, deadline)
            ?? throw new ExaminationException(
                "the state stayed finite when these steps were computed again, so the device may be faulty"
            );
    }
}
