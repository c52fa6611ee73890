using DivCo.Api.V1;
using DivCo.Engine.Training;
using DivCo.Images.Packs;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Evaluation;

namespace DivCo.Tasks.Gan;

/// <summary>
/// The picture and the metrics of the state from which a trial starts, so that users see whether the training improves it. The first step waits
/// for them.
/// </summary>
/// <param name="results">Null on all ranks but 0.</param>
internal sealed class StartMeasurement(
    BuiltInReplica replica,
    TrainingRun run,
    CheckpointResults? results,
    PauseExchange exchange,
    CancellationToken abort
)
{
    private readonly int _step = StartFields.GetFirstStep(replica.Config.Spec);

    /// <summary>Measures the current state if it's a start that the run reports. All ranks must call it before the run's first step.</summary>
    /// <param name="evaluation">Null if the trial has none.</param>
    public void Measure(CheckpointSamples samples, ShardedEvaluation? evaluation)
    {
        if (run.StartMeasured is null || !replica.IsBetweenSteps || replica.Step > _step)
        {
            return;
        }

        var memo = results is null ? null : replica.Measurement.Memo;
        var key = memo is null ? default : ComputeKey();
        var known = memo?.Find<StartResult>(key);
        if (AllAgree(results is null || known is not null))
        {
            results?.Enqueue(() => Report(known!));
        }
        else
        {
            var finish = samples.MakeTogether(exchange);
            var evaluate = _step > 0 ? evaluation?.Prepare(abort) : null;
            results?.Enqueue(() =>
            {
                var start = replica.ComputeResult(() => Combine(finish!, evaluate?.Invoke(results.Leaving)));
                replica.ThrowIfUnreliable();
                memo?.Add(key, start, start.Png.Length);
                Report(start);
            });
        }

        exchange.WaitForResults(unfinished: 0, abort);
    }

    /// <summary>Returns a trial's settings without those that only its updates use. So a new setting counts until it's listed here.</summary>
    private static string DescribeSettings(TrialSpec trial)
    {
        var rest = new TrialSpec(trial) { Optimizer = null };
        rest.Optimizers.Clear();
        rest.ClearLambdaContra();
        return rest.ToString();
    }

    private static StartResult Combine(FinishSamples finish, EvaluatedMetrics? evaluated)
    {
        var (png, sets) = finish();
        var metrics = MetricSet.Merge(sets).UnionBy(evaluated?.Metrics.ToList() ?? [], metric => metric.Key);
        return new(png, metrics.ToDictionary());
    }

    private void Report(StartResult start)
    {
        results!.WritePicture(_step, start.Png);
        run.StartMeasured!(new(_step, start.Metrics));
    }

    private Digest ComputeKey()
    {
        string?[] causes =
        [
            DescribeSettings(replica.Config.Spec),
            replica.Sha256(),
            replica.HardwareClass,
            replica.Dataset.Sha256,
            replica.Measurement.GetHeldOut(abort)?.Sha256,
        ];
        return Digest.Of(string.Join('\n', causes));
    }

    private bool AllAgree(bool own) => exchange.Gather([Convert.ToByte(own)]).All(answer => answer[0] != 0);

    private sealed record StartResult(byte[] Png, IReadOnlyDictionary<string, double> Metrics);
}
