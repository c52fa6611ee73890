using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Tasks.Evaluation;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Gives the checkpoints of a built-in task a picture of samples, the metrics of these samples, and the trial's evaluation. Unless the ranks make the
/// samples together, rank 0 makes them from the weights on disk, in the background. The results are the same.
/// </summary>
/// <param name="results">Null on all ranks but 0.</param>
internal sealed class SampleMeasurement(
    BuiltInReplica replica,
    TrainingRun run,
    CheckpointResults? results,
    PauseExchange exchange,
    CancellationToken abort
) : RunMeasurement
{
    /// <summary>On rank 0, the training thread may only use it while no job is unfinished.</summary>
    private readonly CheckpointSamples _samples = new(replica, run, results?.Leaving ?? abort);

    private ShardedEvaluation? _evaluation;

    /// <remarks>The evaluation's networks are loaded before the first step, so that their errors cost no training.</remarks>
    public override void Begin()
    {
        results?.DisposeAfterJobs(_samples);
        _evaluation = ShardedEvaluation.Open(replica, run, exchange);
        new StartMeasurement(replica, run, results, exchange, abort).Measure(_samples, _evaluation);
        if (run.IsFirstRank)
        {
            replica.SkipReporter.Begin();
        }
    }

    public override void Measure(Task<WrittenCheckpoint?>? saved, bool isLast)
    {
        // A single rank makes its samples in the background, from another copy of the weights.
        var made = run.Communicator.Size > 1 ? _samples.MakeTogether(exchange) : null;
        var sampled = results is null ? null : AddSamples(saved!, made);
        if (_evaluation?.IsDue(replica.Step, isLast) == true)
        {
            var compute = _evaluation.Prepare(abort);
            if (results is not null)
            {
                Add(sampled!, checkpoint => WriteEvaluation(checkpoint, compute(results.Leaving)));
            }
        }
    }

    public override void Complete(Task<WrittenCheckpoint?> saved, int step, WrittenCheckpoint? found)
    {
        var sampled = AddSamples(saved, made: null);
        if (found?.Evaluation is null && _evaluation?.IsDue(step, isLast: step == replica.Config.Steps) == true)
        {
            Add(sampled, one => WriteEvaluation(one, _evaluation.ComputeAlone(one, results!.Leaving)));
        }
    }

    public override void Dispose()
    {
        if (results is null)
        {
            _samples.Dispose();
        }

        base.Dispose();
    }

    private Task<WrittenCheckpoint?> Add(
        Task<WrittenCheckpoint?> saved,
        Func<WrittenCheckpoint, WrittenCheckpoint> add
    ) => results!.Add(saved, checkpoint => replica.ComputeResult(() => add(checkpoint)));

    /// <summary>Adds the picture and the sample metrics to a checkpoint if it lacks them, and reports the checkpoint.</summary>
    /// <param name="made">The samples of its state. Null to make them from its files.</param>
    private Task<WrittenCheckpoint?> AddSamples(Task<WrittenCheckpoint?> saved, FinishSamples? made) =>
        Add(saved, checkpoint =>
        {
            if (!checkpoint.HasSampleMetrics || !results!.HasPicture(checkpoint.Manifest.Step))
            {
                checkpoint = WriteSamples(checkpoint, made ?? _samples.MakeAlone(checkpoint));
            }

            if (replica.Measurement.NotEvaluated is not { } reason || checkpoint.Evaluation is not null)
            {
                return checkpoint;
            }

            var leftOut = new Dictionary<string, string> { ["evaluation"] = reason };
            return WriteEvaluation(checkpoint, new(new Dictionary<string, double>(), leftOut));
        });

    private WrittenCheckpoint WriteSamples(WrittenCheckpoint checkpoint, FinishSamples finish)
    {
        var test = replica.Measurement.GetHeldOut(results!.Leaving);
        var (png, sets) = finish();
        var badRows = sets.SelectMany(set => set.BadRows).ToDictionary();
        results.WritePicture(checkpoint.Manifest.Step, png);
        return results.Write(() =>
            CheckpointFolder.AddSampleMetrics(
                checkpoint,
                MetricSet.Merge(sets),
                test?.PixelsSha256,
                run.Checkpoints.Claim,
                badRows
            )
        );
    }

    private WrittenCheckpoint WriteEvaluation(WrittenCheckpoint checkpoint, EvaluatedMetrics evaluated) =>
        results!.Write(() =>
            CheckpointFolder.AddEvaluation(
                checkpoint,
                evaluated.Metrics,
                evaluated.LeftOut,
                replica.Measurement.Evaluation?.Test.PixelsSha256,
                run.Checkpoints.Claim
            )
        );
}
