using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Diagnosis;
using DivCo.Engine.Training;

namespace DivCo.Loops;

/// <summary>
/// Gives the checkpoints of a loop the results of its own validation. A validation that was due is part of its step, so its metrics are in the manifest.
/// If the steps or the time run out between two of those, the shards validate after the state is saved, and undo that. No other checkpoint is ever validated.
/// </summary>
/// <param name="results">Null on all ranks but 0.</param>
internal sealed class LoopMeasurement(
    PythonState state,
    TrainingRun run,
    CheckpointResults? results,
    PauseExchange exchange,
    CancellationToken abort
) : RunMeasurement
{
    private const string CorrectionAdvice =
        "To go on from this checkpoint, correct the goal, and repeat the call with resume=True (--resume).";

    private static readonly Dictionary<string, double> _none = [];

    /// <summary>On rank 0, the last checkpoint, if an earlier run was interrupted before it could validate that.</summary>
    private Task<WrittenCheckpoint?>? _unvalidated;

    private bool LacksValidation => state.Definition.Validates && !run.Replica.IsValidated;

    /// <remarks>The picture comes before the checkpoint, because nothing could draw it again after a kill.</remarks>
    public override void Follow(DueWork due) => WritePicture();

    public override void Measure(Task<WrittenCheckpoint?>? saved, bool isLast)
    {
        if (isLast && LacksValidation)
        {
            ValidateAtEnd(saved);
            return;
        }

        results?.AddMetrics(saved!, _none);
        if (!LacksValidation)
        {
            RequireGoals(state.History.Current.Validation);
        }
    }

    public override void Complete(Task<WrittenCheckpoint?> saved, int step, WrittenCheckpoint? found)
    {
        if (step == state.Config.Steps && LacksValidation && found is not { HasSampleMetrics: true })
        {
            _unvalidated = saved;
            return;
        }

        results!.AddMetrics(saved, _none);
    }

    public override void EndCompletion()
    {
        if (
            run.Replica.Step == state.Config.Steps
            && exchange.Gather([Convert.ToByte(_unvalidated is not null)])[0][0] != 0
        )
        {
            using var measuring = new MeasuringScope(run.Replica.Step);
            ValidateAtEnd(_unvalidated);
        }
    }

    private void ValidateAtEnd(Task<WrittenCheckpoint?>? saved)
    {
        LatestValidation validation;
        try
        {
            validation = state.ValidateAndUndo(abort);
        }
        catch (ChildException e) when (e.IsLasting)
        {
            results?.ReportBeforeFailure(saved!, abort);
            throw;
        }

        WritePicture();
        results?.AddMetrics(saved!, validation.Metrics);
        RequireGoals(validation);
    }

    private void WritePicture()
    {
        if (state.History.TakePicture() is { } png)
        {
            results?.WritePicture(run.Replica.Step, png);
        }
    }

    /// <exception cref="ChildException">The sweep can't rank the loop by one of its goals. The checkpoint is reported first.</exception>
    private void RequireGoals(LatestValidation? validation)
    {
        var curves = state.LossNames.Union(state.History.Current.Losses.Keys);
        if (LoopMetrics.ExplainWrongGoal(run.Goals, validation, curves) is { } problem)
        {
            exchange.WaitForResults(unfinished: 0, abort);
            throw new ChildException(ChildFault.Refused, $"goal: {problem}\n{CorrectionAdvice}") { LacksGoal = true };
        }
    }
}
