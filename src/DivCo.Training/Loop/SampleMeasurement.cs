using DivCo.Training.Checkpoints;
using DivCo.Training.Children;

namespace DivCo.Training.Loop;

/// <summary>Measures the checkpoints of a built-in task by their samples, and by the trial's evaluation.</summary>
/// <param name="results">Null on all ranks but 0.</param>
internal sealed class SampleMeasurement(
    TrainingRun run,
    CheckpointResults? results,
    PauseExchange exchange,
    CancellationToken abort
) : RunMeasurement
{
    private readonly CheckpointSamples? _memberSamples = run.IsFirstRank ? null : new(run, abort);
    private ShardedEvaluation? _evaluation;
    private bool _isEvaluationOpen;

    private CheckpointSamples Samples => _memberSamples ?? results!.Samples;

    private StartMeasurement Start => field ??= new(run, results, Samples, exchange, abort);

    /// <remarks>The evaluation's networks are loaded before the first step, so that their errors cost no training.</remarks>
    public override void Begin()
    {
        // Opening it makes samples, which may keep failing with the present weights.
        if (run.UnmeasuredUntil == 0)
        {
            OpenEvaluation();
        }

        Start.Begin(OpenEvaluation);
    }

    public override void Follow(DueWork due) => Start.CatchUp(due);

    public override void Measure(Task<WrittenCheckpoint?>? saved, bool isLast)
    {
        var evaluation = FindDueEvaluation(run.Replica.Step, isLast);

        // A single rank makes its samples in the background, from another copy of the weights.
        var made = run.Communicator.Size > 1 ? MakeSamplesTogether(saved) : null;
        var sampled = results?.AddSamples(saved!, made);
        evaluation?.Evaluate(sampled, abort);
    }

    public override void Complete(Task<WrittenCheckpoint?> saved, int step, WrittenCheckpoint? found)
    {
        var evaluation = FindDueEvaluation(step, isLast: step == run.LastStep);
        var sampled = results!.AddSamples(saved);
        if (found?.Evaluation is null)
        {
            evaluation?.EvaluateAlone(sampled);
        }
    }

    public override void Dispose() => _memberSamples?.Dispose();

    /// <summary>Returns the evaluation, which the first call opens. Null if the trial has none.</summary>
    private ShardedEvaluation? OpenEvaluation()
    {
        if (!_isEvaluationOpen)
        {
            using var measuring = new MeasuringScope(run.Replica.Step);
            _evaluation = ShardedEvaluation.Open(run, results, exchange, abort);
            _isEvaluationOpen = true;
        }

        return _evaluation;
    }

    private ShardedEvaluation? FindDueEvaluation(int step, bool isLast) =>
        OpenEvaluation() is { } evaluation && evaluation.IsDue(step, isLast) ? evaluation : null;

    private FinishSamples? MakeSamplesTogether(Task<WrittenCheckpoint?>? saved)
    {
        try
        {
            return Samples.MakeTogether(exchange);
        }
        catch (ChildException e) when (e.Fault == ChildFault.Refused)
        {
            results?.ReportBeforeFailure(saved!, abort);
            throw;
        }
    }
}
