using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Training.Checkpoints;
using DivCo.Training.Evaluation;
using DivCo.Training.Torch;

namespace DivCo.Training;

/// <summary>
/// Evaluates a trial's checkpoints on the workers that train it. When the group of workers changes, a new object replaces this one. A checkpoint is
/// saved before its evaluation, and every rank (worker) keeps a copy of the checkpoint's weights. After the checkpoint's step and after each
/// following step, the ranks compute a part of the evaluation and exchange the results. When all parts are done, the metrics are added to the
/// checkpoint.
/// </summary>
/// <remarks>
/// Each batch of images gives the same bits on every rank, so the metrics are the same for any number of workers. If a worker is lost before the end,
/// the next run evaluates the checkpoint. If a computation fails, the checkpoint gets no metrics, but the training continues.
/// A GPU's lack of memory is the exception: it ends the run, and a new process evaluates the checkpoint.
/// </remarks>
/// <param name="results">Adds the metrics to the checkpoints. Only rank 0 has one; null on other ranks.</param>
internal sealed class ShardedEvaluation(
    ReplicaEvaluation evaluation,
    TrainingState state,
    Communicator communicator,
    CheckpointResults? results
)
{
    /// <summary>The number of the first collective of an evaluation. Lower numbers belong to the step before it.</summary>
    public const int FirstBucket = 1 << 30;

    private readonly Queue<IReadOnlyList<EvaluationCall>> _parts = [];
    private readonly List<byte[]> _results = [];
    private Task<WrittenCheckpoint?>? _checkpoint;
    private string? _failure;
    private bool _isAlone;
    private int _collectives;

    /// <summary>True while a checkpoint is being evaluated, so that <see cref="Advance"/> has work to do.</summary>
    public bool IsRunning => _parts.Count > 0;

    /// <summary>Returns true if the checkpoint of this step must be evaluated.</summary>
    public bool IsDue(int step, bool isLast) => isLast || step % evaluation.Evaluation.Every == 0;

    /// <summary>Starts to evaluate the current state. Call it between two steps, when no other evaluation is running.</summary>
    /// <param name="checkpoint">The checkpoint of this state. Null on all ranks but 0.</param>
    public void Begin(Task<WrittenCheckpoint?>? checkpoint, CancellationToken abort)
    {
        _checkpoint = checkpoint;
        if (_isAlone)
        {
            results!.Wait(unfinished: 0, abort); // until rank 0's own evaluations no longer use the copy of the weights
            _isAlone = false;
        }

        foreach (var (from, to) in state.Generating.Zip(evaluation.Task.State))
        {
            to.CopyFrom(from);
        }

        _failure = null;
        foreach (
            var part in EvaluationCall.SplitIntoSteps(evaluation.Images.Calls, evaluation.Evaluation.ImagesPerStep)
        )
        {
            _parts.Enqueue(part);
        }
    }

    /// <summary>Computes the next part of the evaluation, if there is one. All ranks must call it at the same step.</summary>
    /// <exception cref="PeerLostException">Another rank is lost.</exception>
    public void Advance(CancellationToken abort)
    {
        if (_parts.TryDequeue(out var part))
        {
            Compute(part, abort);
        }
    }

    /// <summary>Computes all remaining parts of the evaluation. All ranks must call it at the same step.</summary>
    /// <exception cref="PeerLostException">Another rank is lost.</exception>
    public void Finish(CancellationToken abort)
    {
        while (_parts.Count > 0)
        {
            Advance(abort);
        }
    }

    /// <summary>Evaluates a checkpoint of an earlier run on rank 0 alone, while the training continues.</summary>
    public void EvaluateAlone(Task<WrittenCheckpoint?> checkpoint)
    {
        _isAlone = true;
        results!.AddEvaluation(checkpoint, (saved, leaving) =>
        {
            CheckpointResults.Load(saved, evaluation.Task.State);
            return evaluation.ComputeMetrics(() => evaluation.Images.ComputeAll(new BatchRunner(1, leaving)), leaving);
        });
    }

    private void Compute(IReadOnlyList<EvaluationCall> calls, CancellationToken abort)
    {
        // The first byte is 1 if a call of this rank failed.
        var own = new byte[LengthOf(calls, communicator.Rank)];
        try
        {
            var end = 1;
            for (var call = communicator.Rank; call < calls.Count && _failure is null; call += communicator.Size)
            {
                abort.ThrowIfCancellationRequested();
                var result = calls[call].Compute(evaluation.Images);
                result.CopyTo(own, end);
                end += result.Length;
            }
        }
#pragma warning disable CA1031 // After any failure, the training continues without the metrics.
        catch (Exception e) when (e is not (OperationCanceledException or MemoryShortageException))
#pragma warning restore CA1031
        {
            own[0] = 1;
            _failure = TorchError.Describe(e);
        }

        state.Task.Device.ThrowIfRunShort();
        Take(calls, own);
        if (_parts.Count == 0 && _checkpoint is { } checkpoint)
        {
            var computed = _results.ToArray();
            var failure = _failure;
            _results.Clear();
            _checkpoint = null;
            results!.AddEvaluation(checkpoint, (_, leaving) =>
                evaluation.ComputeMetrics(
                    () => failure is null ? computed : throw new EvaluationException(failure),
                    leaving
                )
            );
        }
    }

    /// <summary>Gathers the results of all ranks. Rank r has run every call whose index modulo the number of ranks is r.</summary>
    private void Take(IReadOnlyList<EvaluationCall> calls, byte[] own)
    {
        var operation = new Operation(state.Updates - 1, FirstBucket + _collectives++);
        var records = communicator.GatherRecords(operation, own, rank => LengthOf(calls, rank));
        if (records.Any(record => record[0] != 0))
        {
            _failure ??= "another worker couldn't compute the metrics; see its log for the reason";
        }

        var offsets = Enumerable.Repeat(1, records.Count).ToArray();
        for (var call = 0; call < calls.Count && results is not null; call++)
        {
            var rank = call % records.Count;
            var bytes = calls[call].Bytes(evaluation.Images.Shape);
            _results.Add(records[rank].AsSpan(offsets[rank], bytes).ToArray());
            offsets[rank] += bytes;
        }
    }

    /// <summary>Returns the length of a rank's record: one byte that tells whether a call failed, and the results of its calls.</summary>
    private int LengthOf(IReadOnlyList<EvaluationCall> calls, int rank) =>
        1
        + Enumerable
            .Range(0, calls.Count)
            .Where(call => call % communicator.Size == rank)
            .Sum(call => calls[call].Bytes(evaluation.Images.Shape));
}
