namespace DivCo.Engine.Training;

/// <summary>The part of a run that trains its steps, and times them.</summary>
internal sealed class RunSteps(
    TrainingRun run,
    IStepRunner runner,
    ReportedMetrics metrics,
    RecoveryClock clock,
    PauseExchange exchange,
    CancellationToken abort
)
{
    private bool _isStopped;
    private int _reportedStep = run.Replica.Step;

    public bool HaveEnded => _isStopped || run.Replica.Step >= run.LastStep;

    /// <summary>Trains at most until any work is due, and returns that work. Only a stop may come before the first step.</summary>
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
        var step = run.Replica.Step;
        var due = DueWork.After(step, run.Replica.Config, FindEnd(), run.Replica.IsValidated, wantsRecovery);
        due = due with { Report = due.Report && step > _reportedStep };
        _reportedStep = due.Report ? step : _reportedStep;
        if (step > first)
        {
            metrics.EndStep(due.Reading || due.Recovery, steps: step - first);
        }

        run.StepFlag.EndStep();
        return due;
    }

    /// <summary>Only rank 0 knows the reason for a stop, because the others may not have got it yet.</summary>
    private RunEnd FindEnd()
    {
        if (run.Replica.Step >= run.Replica.Config.Steps)
        {
            return RunEnd.Close;
        }

        if (_isStopped && exchange.Gather([Convert.ToByte(run.IsOutOfTime())])[0][0] != 0)
        {
            return RunEnd.Close;
        }

        return HaveEnded ? RunEnd.Stop : RunEnd.None;
    }
}
