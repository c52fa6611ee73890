using System.Diagnostics;
using System.Runtime.ExceptionServices;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Steps;

/// <summary>
/// The result of an update's computation, ready to be applied to the weights. It has the same bits on every worker, for any number of workers. The
/// caller's dispose scope owns its tensors.
/// </summary>
/// <param name="Gradient">The gradient of the whole loss. It has the layout of the trained tensors' buffers, one after the other.</param>
/// <param name="NormStatistics">Batch norm statistics, averaged over calls and shards: one tensor for each of the update's running statistics.</param>
/// <param name="Losses">The whole loss and its terms.</param>
/// <param name="StopRequested">True if rank 0 asked all ranks to stop after this step.</param>
internal sealed record UpdateSum(
    Tensor Gradient,
    IReadOnlyList<Tensor> NormStatistics,
    UpdateLosses Losses,
    bool StopRequested
);

/// <summary>
/// Adds up the gradients of all shards. First, each rank (worker) adds the gradients of its own shards on its device. Then the ranks exchange these
/// sums. GPUs of one process exchange them directly. Other devices copy the sums to the host in pieces of fixed size (buckets). While one bucket is
/// exchanged, the next one is copied.
/// </summary>
/// <param name="length">Number of elements in the tensor that each shard contributes.</param>
/// <param name="route">The route by which ranks combine their sums.</param>
internal sealed class GradientSum(
    int length,
    ShardGrid grid,
    Communicator communicator,
    ComputeDevice device,
    SumRoute route
)
{
    private const int BucketLength = 1 << 20;

    private readonly ReductionTree<Tensor> _tree = new(AddInPlace);
    private readonly float[] _sum = route.UsesExchange ? new float[length] : [];
    private readonly ShardStack<float>[] _stacks = !route.UsesExchange
        ? []
        :
        [
            .. Enumerable
                .Range(0, (length + BucketLength - 1) / BucketLength)
                .Select(bucket => new ShardStack<float>(Math.Min(BucketLength, length - (bucket * BucketLength)))),
        ];

    private readonly object _gate = new();
    private int _copiedBuckets;
    private bool _copyFailed;
    private Tensor? _fromDevices;

    /// <summary>Removes the shards of the previous update.</summary>
    public void Clear()
    {
        _tree.Clear();
        (_fromDevices, _copiedBuckets, _copyFailed) = (null, 0, false);
        Array.ForEach(_stacks, stack => stack.Clear());
    }

    /// <summary>Adds the next shard of this rank.</summary>
    /// <param name="part">The shard's tensor, which the sum may overwrite. Null if the shard doesn't contribute.</param>
    public void Push(int shard, Tensor? part) => _tree.Put(TreeNode.Leaf(shard), part);

    /// <summary>
    /// Copies the first bucket of this rank's sums to the host, if the ranks exchange their sums there. Call it after all shards of this rank were
    /// added.
    /// </summary>
    /// <returns>Actions that copy the other buckets. Run them on this thread while <see cref="Exchange"/> runs on another.</returns>
    public IEnumerable<Action> CopyToHost()
    {
        if (!route.UsesExchange)
        {
            return [];
        }

        CopyToHost(0);
        return Enumerable.Range(1, _stacks.Length - 1).Select(bucket => (Action)(() => CopyToHost(bucket)));
    }

    /// <summary>
    /// Adds the sums of the other ranks. If the ranks exchange their sums on the host, this uses no tensors, so it may run on another thread.
    /// </summary>
    /// <param name="first">Identifies the all-reduce of the first bucket. The other buckets use the numbers after it.</param>
    /// <exception cref="InvalidOperationException">The device failed before its sums were copied to the host.</exception>
    public void Exchange(Operation first)
    {
        _fromDevices = route.Devices?.AddInParts(first, _tree.Nodes, length);
        for (var bucket = 0; bucket < _stacks.Length; bucket++)
        {
            WaitForBucket(bucket);
            var stack = _stacks[bucket];
            var operation = first with { Bucket = first.Bucket + bucket };
            communicator.AllReduce(operation, stack, grid.Count, _sum.AsSpan(bucket * BucketLength, stack.Length));
        }
    }

    /// <summary>Returns the sum over the shards of all ranks, on the device.</summary>
    public Tensor Result() =>
        route.UsesExchange ? device.From<float>(_sum, length) : _fromDevices ?? _tree.Root(grid.Count)!;

    /// <summary>Copies one bucket, and notifies <see cref="WaitForBucket"/>, even if the copy fails.</summary>
    private void CopyToHost(int bucket)
    {
        try
        {
            FillStack(bucket);
            if (bucket == _stacks.Length - 1)
            {
                // Free the device copies.
                Array.ForEach([.. _tree.Nodes], node => node.Sum?.Dispose());
                _tree.Clear();
            }
        }
        catch
        {
            _copyFailed = true;
            throw;
        }
        finally
        {
            lock (_gate)
            {
                _copiedBuckets++;
                Monitor.PulseAll(_gate);
            }
        }
    }

    private void FillStack(int bucket)
    {
        var stack = _stacks[bucket];
        foreach (var (node, sum) in _tree.Nodes)
        {
            if (sum is null)
            {
                stack.Push(node, null);
                continue;
            }

            var copy = stack.Rent();
            using var part = sum.narrow(0, bucket * BucketLength, stack.Length);
            ComputeDevice.Read<float>(part, copy);
            stack.Push(node, copy);
        }
    }

    /// <summary>Waits until the device's thread has copied a bucket to the host, or until the copy has failed.</summary>
    private void WaitForBucket(int bucket)
    {
        lock (_gate)
        {
            while (_copiedBuckets <= bucket)
            {
                Monitor.Wait(_gate);
            }
        }

        if (_copyFailed)
        {
            throw new InvalidOperationException("The device failed before its sums were copied to the host.");
        }
    }

    private static Tensor AddInPlace(Tensor left, Tensor right)
    {
        using var _ = no_grad();
        left.add_(right, Layers.One);
        right.Dispose();
        return left;
    }
}

/// <summary>
/// Runs collectives (exchanges between ranks) on a separate thread while the device's thread computes. So a step takes only as long as the slower of
/// the two threads.
/// </summary>
internal sealed class Overlap
{
    /// <summary>Total time during which both threads were busy.</summary>
    public TimeSpan Hidden { get; private set; }

    /// <summary>Runs the collectives and the work, and returns when both are done.</summary>
    /// <param name="exchange">The collectives. They must not use tensors, because kernels must run on the device's thread.</param>
    /// <param name="work">
    /// Actions that the calling thread runs during the exchange. If the exchange fails, no further action is started. Without actions, the
    /// exchange runs on the calling thread.
    /// </param>
    /// <remarks>Exceptions are passed on unchanged. If the collectives and the work fail, the exception of the work is thrown.</remarks>
    public void Run(Action exchange, IReadOnlyList<Action> work)
    {
        if (work.Count == 0)
        {
            exchange();
            return;
        }

        var began = Stopwatch.GetTimestamp();
        var exchanged = TimeSpan.Zero;
        using var running = Task.Factory.StartNew(
            () =>
            {
                exchange();
                exchanged = Stopwatch.GetElapsedTime(began);
            },
            CancellationToken.None,
            TaskCreationOptions.LongRunning,
            TaskScheduler.Default
        );
        var worked = TimeSpan.Zero;
        try
        {
            foreach (var piece in work)
            {
                if (running.IsFaulted)
                {
                    break;
                }

                piece();
            }

            worked = Stopwatch.GetElapsedTime(began);
        }
        finally
        {
            // Wait without a timeout, because the exchange has its own. This thread must not use the communicator again before the exchange has
            // ended.
            _ = Task.WaitAny(running);
        }

        if (running.Exception is { InnerException: { } failure })
        {
            ExceptionDispatchInfo.Throw(failure);
        }

        Hidden += exchanged < worked ? exchanged : worked;
    }
}
