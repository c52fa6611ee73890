namespace DivCo.Engine.Training;

/// <summary>The part of a run that trains its steps, and times them.</summary>
internal sealed class RunSteps(
    TrainingRun run,
    IStepRunner runner,
    ReportedMetrics metrics,
    RecoveryClock clock,
    CancellationToken abort
)
{
    private bool _isStopped;

    public bool HaveEnded => _isStopped || run.Replica.Step >= run.LastStep;

    /// <summary>Trains at least one step, and at most until any work is due. Returns the work that follows.</summary>
    public DueWork TrainNext()
    {
        // Don't train steps whose results couldn't be saved. The other ranks wait for rank 0.
        if (run.IsFirstRank)
        {
            run.Output.WaitUntilOpen(abort);
        }

        metrics.BeginStep();
        clock.BeginStep();
        run.StepFlag.BeginStep();
        var first = run.Replica.Step;
        var end = DueWork.FindNext(first, run.Replica.Config, latest: Math.Min(run.LastStep, clock.NextPlan));
        _isStopped = runner.RunUntil(end, run.StopRequested, abort);

        var wantsRecovery = clock.EndStep();
        var due = DueWork.After(
            run.Replica.Step,
            run.Replica.Config,
            isLast: HaveEnded,
            run.Replica.IsValidated,
            wantsRecovery
        );
        metrics.EndStep(due.Reading || due.Recovery, steps: run.Replica.Step - first);
        run.StepFlag.EndStep();
        return due;
    }
}
