using System.Diagnostics;
using System.Runtime.ExceptionServices;
using DivCo.Collectives.Shards;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Adds up the gradients of one rank's shards along the binary tree, in flat buffers that all updates reuse. One buffer is enough for two shards,
/// and n shards need about log2 n buffers.
/// </summary>
/// <param name="capacity">Number of elements in the longest tensor that a shard contributes to any update.</param>
internal sealed class GradientSum(int capacity, ComputeDevice device) : IDisposable
{
    // Adding a number to -0 never changes its bits, but +0 + -0 is +0.
    private const double Nothing = double.NegativeZero;

    private readonly List<Tensor> _buffers = [];
    private readonly Stack<Tensor> _free = [];
    private ReductionTree<Tensor> _tree = null!;
    private int _length;

    /// <summary>The sums of the shards so far, by node of the tree. Null for a node whose shards contribute nothing.</summary>
    public IReadOnlyList<(TreeNode Node, Tensor? Sum)> Nodes =>
        [.. _tree.Nodes.Select(node => (node.Node, node.Sum is null ? null : View(node.Sum)))];

    /// <summary>Starts the sum of an update, and discards the previous one.</summary>
    /// <param name="length">Number of elements that each shard contributes.</param>
    public void Begin(int length)
    {
        _tree = new ReductionTree<Tensor>(AddInPlace);
        _length = length;
        _free.Clear();
        _buffers.ForEach(_free.Push);
    }

    /// <summary>Adds the next shard of this rank.</summary>
    /// <param name="accumulate">Adds the shard's values to a tensor, each in one addition. Null if the shard doesn't contribute.</param>
    public void Add(int shard, Action<Tensor>? accumulate)
    {
        var leaf = TreeNode.Leaf(shard);
        if (accumulate is null)
        {
            _tree.Put(leaf, null);
        }
        else if (_tree.Nodes is [.., (var last, { } sibling)] && last == leaf.Sibling)
        {
            // The tree would add this shard to its sibling anyway, so it needs no buffer of its own.
            accumulate(View(sibling));
            _tree.Put(leaf, null);
        }
        else
        {
            var buffer = Rent();
            accumulate(View(buffer).fill_(Nothing));
            _tree.Put(leaf, buffer);
        }
    }

    /// <summary>Returns the sum over all shards, if this rank has added all of them.</summary>
    public Tensor Root(int shards) => View(_tree.Root(shards));

    /// <summary>Returns memory for the sum over all ranks: that of this rank's first sum, if there is one.</summary>
    public Tensor ReserveTotal() =>
        View(_tree.Nodes.Select(node => node.Sum).OfType<Tensor>().FirstOrDefault() ?? Rent());

    public void Dispose() => _buffers.ForEach(buffer => buffer.Dispose());

    private Tensor View(Tensor buffer) => buffer.narrow(0, 0, _length);

    private Tensor Rent()
    {
        if (!_free.TryPop(out var buffer))
        {
            buffer = device.Empty([capacity]).DetachFromDisposeScope();
            _buffers.Add(buffer);
        }

        return buffer;
    }

    private Tensor AddInPlace(Tensor left, Tensor right)
    {
        View(left).add_(View(right));
        _free.Push(right);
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
    /// <param name="exchange">The collectives. They must not compute with tensors, because kernels must run on the device's thread.</param>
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
