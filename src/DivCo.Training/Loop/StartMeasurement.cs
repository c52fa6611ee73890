using DivCo.Protocol.V1;
using DivCo.Training.Children;
using DivCo.Training.Data.Packs;
using DivCo.Training.Evaluation;
using DivCo.Training.Settings;

namespace DivCo.Training.Loop;

/// <summary>
/// The picture and the metrics of the state from which a trial starts, so that users see whether the training improves it. If the replica can keep
/// that state, they follow the first losses. Otherwise, the first step waits for them. All ranks of a run must make the same calls.
/// </summary>
/// <param name="results">Null on all ranks but 0.</param>
internal sealed class StartMeasurement(
    TrainingRun run,
    CheckpointResults? results,
    CheckpointSamples samples,
    PauseExchange exchange,
    CancellationToken abort
)
{
    private readonly int _step = StartFields.GetFirstStep(run.Replica.Config.Spec);
    private bool _isOpen = run.StartMeasured is not null;
    private bool _isMissing = !run.HasStartMetrics;

    /// <summary>Measures the start unless it can wait. Call it before the run's first step.</summary>
    public void Begin(Func<ShardedEvaluation?> openEvaluation)
    {
        if (!_isOpen || !run.Replica.IsBetweenSteps)
        {
            return;
        }

        if (run.Replica.Step > _step)
        {
            CatchUp();
            return;
        }

        // A trial that starts over loses all its reports.
        _isMissing = true;
        if (!run.Replica.TryKeepStart())
        {
            _isOpen = false;
            Measure(_step > 0 ? openEvaluation() : null);
        }
    }

    /// <summary>Measures the kept start if the trial still lacks its metrics. Call it between two steps.</summary>
    public void CatchUp(DueWork due)
    {
        if (due.Reading)
        {
            CatchUp();
        }
    }

    private void CatchUp()
    {
        if (_isOpen && AllAgree(_isMissing && run.Replica.TryKeepStart()))
        {
            Measure(evaluation: null);
        }

        _isOpen = false;

        // Right after the measurement, rank 0 may still be lost with the metrics.
        if (run.Replica.Step > run.Replica.StartKeptUntil)
        {
            run.Replica.DropStart();
        }
    }

    /// <summary>Returns a trial's settings without those that only its updates use. So a new setting counts until it's listed here.</summary>
    private static string DescribeSettings(TrialSpec trial)
    {
        var rest = new TrialSpec(trial) { Optimizer = null };
        rest.Optimizers.Clear();
        rest.ClearLambdaContra();
        return rest.ToString();
    }

    /// <param name="evaluation">Null to leave out its metrics.</param>
    private void Measure(ShardedEvaluation? evaluation)
    {
        using var measuring = new MeasuringScope(_step);
        var memo = results is not null && run.Replica.PromisesEqualBits ? run.Memo : null;
        var key = memo is null ? default : ComputeKey();
        var known = memo?.Find<StartResult>(key);
        if (AllAgree(results is null || known is not null))
        {
            results?.ReportStart(_step, _ => known!);
        }
        else
        {
            var compute = Prepare(evaluation);
            results?.ReportStart(_step, leaving =>
            {
                var result = run.Replica.ComputeResult(() => compute(leaving));
                run.Replica.ThrowIfUnreliable();
                memo?.Add(key, result, result.Png?.Length ?? 0);
                return result;
            });
        }

        exchange.WaitForResults(unfinished: 0, abort);
    }

    /// <summary>Makes the samples on all ranks. Returns a function with which rank 0 computes the rest.</summary>
    private Func<CancellationToken, StartResult> Prepare(ShardedEvaluation? evaluation)
    {
        var finish = samples.MakeStartTogether(exchange, _step);
        var evaluate = evaluation?.Prepare(abort);
        return leaving => Combine(finish, evaluate?.Invoke(leaving).Metrics);
    }

    private static StartResult Combine(FinishSamples? finish, IEnumerable<KeyValuePair<string, double>>? evaluated)
    {
        var finished = finish?.Invoke();
        var metrics = MetricSet.Merge(finished?.Sets ?? []).UnionBy(evaluated ?? [], metric => metric.Key);
        return new(finished?.Png, metrics.ToDictionary());
    }

    private Digest ComputeKey()
    {
        string?[] causes =
        [
            DescribeSettings(run.Replica.Config.Spec),
            run.Replica.IdentifyStart(),
            run.Replica.HardwareClass,
            run.Replica.Dataset?.Sha256,
            run.GetHeldOut(abort)?.Sha256,
        ];
        return Digest.Of(string.Join('\n', causes));
    }

    private bool AllAgree(bool own) => exchange.Gather([Convert.ToByte(own)]).All(answer => answer[0] != 0);
}

/// <param name="Png">Null if the trial has no samples.</param>
internal sealed record StartResult(byte[]? Png, IReadOnlyDictionary<string, double> Metrics);
