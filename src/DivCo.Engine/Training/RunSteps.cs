namespace DivCo.Engine.Training;

/// <summary>The part of a run that trains its steps, and times them.</summary>
internal sealed class RunSteps(
    TrainingRun run,
    IStepRunner runner,
    ReportedMetrics metrics,
    RecoveryClock clock,
    RunPatience patience,
    PauseExchange exchange,
    CancellationToken abort
)
{
    private readonly ValidationChoice _validations = new(run.Keeps, run.LastStep);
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
        var isValidated = run.Replica.IsValidated;
        var keepsValidation = isValidated && CountValidation();
        var due = DueWork.After(step, run.Replica.Config, FindEnd(), isValidated, keepsValidation, wantsRecovery);
        due = due with
        {
            Report = due.Report && step > _reportedStep,
            MayEndEarly = due.Checkpoint && patience.MayRunOut,
        };
        _reportedStep = due.Report ? step : _reportedStep;
        if (step > first)
        {
            metrics.EndStep(due.Reading || due.Recovery, steps: step - first);
        }

        run.StepFlag.EndStep();
        return due;
    }

    /// <summary>Returns true if the sweep, an audit or the patience needs a checkpoint of the step's validation.</summary>
    private bool CountValidation()
    {
        var mayBeKept = _validations.Count(run.Replica.ReadHistory().Validation!);
        return mayBeKept || !run.Replica.SkipsChecks || patience.NeedsCheckpoint;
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
