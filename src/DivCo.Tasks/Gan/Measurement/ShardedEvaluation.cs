using DivCo.Children;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Platform;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Sampling;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Evaluates a trial's checkpoints on the workers that train it. When the group of workers changes, a new object replaces this one. A checkpoint is
/// saved first. Then each rank (worker) generates and analyses its share of the images, and the ranks exchange the results. Rank 0 computes the
/// metrics from them while the training continues.
/// </summary>
/// <remarks>
/// Each batch of images gives the same bits on every rank, so the metrics are the same for any number of workers. If a worker is lost before the end,
/// the next run evaluates the checkpoint. If a computation fails, the checkpoint gets no metrics, but the training continues.
/// A GPU's lack of memory and the crash of a network's child are the exceptions: they end the run.
/// </remarks>
internal sealed class ShardedEvaluation(
    BuiltInReplica replica,
    TrainingRun run,
    Evaluator evaluator,
    PauseExchange exchange
)
{
    /// <summary>The most images whose results each rank sends in one message.</summary>
    public const int ImagesPerMessage = 100;

    private GeneratedImages Images => evaluator.Images;

    /// <summary>Opens the networks of a run's evaluation. Returns null if the trial isn't evaluated.</summary>
    /// <exception cref="EvaluationException">A setting is out of range, or a network can't be used.</exception>
    public static ShardedEvaluation? Open(BuiltInReplica replica, TrainingRun run, PauseExchange exchange)
    {
        if (replica.Measurement.Evaluation is not { } wanted)
        {
            return null;
        }

        // Later runs reuse the networks, and the statistics of the real images.
        replica.Evaluator ??= replica.UseSampler(checkpoint: null, OpenEvaluator);
        return new(replica, run, replica.Evaluator, exchange);

        Evaluator OpenEvaluator(Sampler sampler) =>
            new(wanted.Settings, sampler, new(replica.Dataset), new(wanted.Test), wanted.CacheFolder);
    }

    /// <summary>Returns true if the checkpoint of this step must be evaluated.</summary>
    public bool IsDue(int step, bool isLast) => isLast || step % replica.Measurement.Evaluation!.Every == 0;

    /// <summary>Analyses the images of the current state. Returns a function with which rank 0 computes their metrics. All ranks must call it.</summary>
    /// <exception cref="PeerLostException">Another rank is lost.</exception>
    public Func<CancellationToken, EvaluatedMetrics> Prepare(CancellationToken abort)
    {
        var outcome = replica.UseSampler(checkpoint: null, sampler => Share(sampler, abort));
        return leaving => ComputeMetrics(outcome, leaving);
    }

    /// <summary>Returns the metrics of a checkpoint, without the other ranks.</summary>
    public EvaluatedMetrics ComputeAlone(WrittenCheckpoint saved, CancellationToken leaving)
    {
        var outcome = replica.UseSampler(saved, sampler => Compute(Images.Calls, sampler, leaving));
        return ComputeMetrics(outcome, leaving);
    }

    /// <summary>Returns true if the same computation would fail again, and the training can continue without it.</summary>
    private static bool IsFinal(Exception failure) =>
        failure is not (OperationCanceledException or GpuOutOfMemoryException or ChildException);

    /// <summary>Runs all calls together with the other ranks. Only rank 0 keeps their results.</summary>
    private Outcome Share(Sampler sampler, CancellationToken abort)
    {
        var communicator = run.Communicator;
        List<byte[]> results = [];
        foreach (var part in EvaluationCall.Pack(Images.Calls, call => call.Rows, ImagesPerMessage * communicator.Size))
        {
            var own = Compute(ListCalls(part, communicator.Rank), sampler, abort);
            replica.ThrowIfUnreliable();
            var records = Gather(part, own);
            if (records.Any(record => record[0] != 0))
            {
                return new([], own.Failure ?? "another worker couldn't compute the metrics");
            }

            results.AddRange(run.IsFirstRank ? Split(part, records) : []);
        }

        return new(results, Failure: null);
    }

    private Outcome Compute(IEnumerable<EvaluationCall> calls, Sampler sampler, CancellationToken abort)
    {
        List<byte[]> results = [];
        try
        {
            foreach (var call in calls)
            {
                abort.ThrowIfCancellationRequested();
                results.Add(call.Compute(Images, sampler));
            }

            return new(results, Failure: null);
        }
        catch (Exception e) when (IsFinal(e))
        {
            return new([], TorchError.Describe(e));
        }
    }

    /// <summary>Returns the metrics. If the computation fails, there are none, and each requested one has the reason.</summary>
    private EvaluatedMetrics ComputeMetrics(Outcome outcome, CancellationToken leaving)
    {
        if (outcome.Failure is { } failure)
        {
            return LeaveOut(failure);
        }

        try
        {
            var runner = new BatchRunner(1, leaving);
            return new(evaluator.ComputeMetrics(outcome.Results, runner), evaluator.AnalyseRealImages(runner));
        }
        catch (Exception e) when (IsFinal(e))
        {
            return LeaveOut(e.Message);
        }

        EvaluatedMetrics LeaveOut(string reason) =>
            new(
                new Dictionary<string, double>(),
                replica.Measurement.Evaluation!.Settings.Metrics.ToDictionary(metric => metric, _ => reason)
            );
    }

    /// <summary>Returns the record of each rank: one byte that is 1 if a call has failed, and the results of its calls.</summary>
    private IReadOnlyList<byte[]> Gather(IReadOnlyList<EvaluationCall> calls, Outcome own)
    {
        var record = new byte[CountBytes(run.Communicator.Rank)];
        record[0] = own.Failure is null ? (byte)0 : (byte)1;
        var end = 1;
        foreach (var result in own.Results)
        {
            result.CopyTo(record, end);
            end += result.Length;
        }

        return exchange.Gather(record, CountBytes);

        int CountBytes(int rank) => 1 + ListCalls(calls, rank).Sum(call => call.Bytes(Images.Shape));
    }

    /// <summary>Returns the result of each call, from the records of all ranks.</summary>
    private IEnumerable<byte[]> Split(IReadOnlyList<EvaluationCall> calls, IReadOnlyList<byte[]> records)
    {
        var offsets = Enumerable.Repeat(1, records.Count).ToArray();
        foreach (var (position, call) in calls.Index())
        {
            var rank = position % records.Count;
            var end = offsets[rank] + call.Bytes(Images.Shape);
            yield return records[rank][offsets[rank]..end];
            offsets[rank] = end;
        }
    }

    private IEnumerable<EvaluationCall> ListCalls(IReadOnlyList<EvaluationCall> calls, int rank) =>
        calls.Where((_, position) => position % run.Communicator.Size == rank);

    /// <param name="Results">The result of each call.</param>
    /// <param name="Failure">The reason why there are no results. Null if all calls have succeeded.</param>
    private sealed record Outcome(List<byte[]> Results, string? Failure);
}

/// <param name="LeftOut">The requested metrics that are missing, each with the reason.</param>
internal sealed record EvaluatedMetrics(
    IReadOnlyDictionary<string, double> Metrics,
    IReadOnlyDictionary<string, string> LeftOut
);
