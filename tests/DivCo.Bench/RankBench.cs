using System.Diagnostics;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;

namespace DivCo.Bench;

/// <summary>
/// Runs and measures all-reduces on the ranks of this process. The other ranks may be in other processes. Checks every bit of the results.
/// </summary>
internal sealed class RankBench : IDisposable
{
    private readonly BenchLeaves _leaves;
    private readonly LocalRank[] _ranks;
    private int _operations;

    /// <param name="first">First rank of this process.</param>
    /// <param name="count">Number of consecutive ranks in this process.</param>
    /// <param name="length">Number of float32 elements in a buffer.</param>
    public RankBench(ExchangeHub hub, Quorum quorum, int first, int count, int length)
    {
        ArgumentNullException.ThrowIfNull(hub);
        ArgumentNullException.ThrowIfNull(quorum);
        _leaves = new BenchLeaves(quorum.Size, length);
        _ranks =
        [
            .. Enumerable
                .Range(first, count)
                .Select(rank => new LocalRank(hub.Join(quorum, rank, ExchangeTimeouts.Default, default), length)),
        ];
    }

    /// <summary>
    /// Runs all-reduces and measures each one. Before each all-reduce, all ranks wait for each other. This wait isn't measured. All processes must
    /// call this method with the same number of operations.
    /// </summary>
    /// <returns>For each all-reduce, the time of the slowest rank in this process.</returns>
    /// <exception cref="InvalidOperationException">A result is wrong, or another process has exited.</exception>
    public RankRound AllReduce(int operations)
    {
        var seconds = new double[_ranks.Length, operations];
        var allocated = GC.GetTotalAllocatedBytes(precise: true);
        RunAll(
            (held, index) =>
            {
                for (var i = 0; i < operations; i++)
                {
                    seconds[index, i] = held.AllReduce(_leaves, _operations + i);
                }
            }
        );
        allocated = GC.GetTotalAllocatedBytes(precise: true) - allocated;
        _operations += operations;
        return new RankRound(
            [
                .. Enumerable
                    .Range(0, operations)
                    .Select(i => Enumerable.Range(0, _ranks.Length).Max(rank => seconds[rank, i])),
            ],
            allocated
        );
    }

    public void Dispose() => RunAll((held, _) => held.Communicator.Dispose());

    /// <summary>Runs the same code for each rank, in its own thread. If some ranks fail, throws the first exception.</summary>
    private void RunAll(Action<LocalRank, int> body)
    {
        var failures = new Exception?[_ranks.Length];
        var threads = _ranks
            .Select(
                (held, index) =>
                    new Thread(() =>
                    {
                        try
                        {
                            body(held, index);
                        }
                        catch (Exception failure)
                        {
                            failures[index] = failure;
                            held.Communicator.Dispose();
                        }
                    })
            )
            .ToArray();
        Array.ForEach(threads, thread => thread.Start());
        Array.ForEach(threads, thread => thread.Join());
        if (failures.FirstOrDefault(failure => failure is not null) is { } first)
        {
            throw new InvalidOperationException(first.Message, first);
        }
    }

    private sealed class LocalRank(Communicator communicator, int length)
    {
        private readonly float[] _leaf = BenchLeaves.Create(communicator.Rank, length);
        private readonly float[] _result = GC.AllocateUninitializedArray<float>(length, pinned: true);
        private readonly float[] _own = new float[length];
        private readonly double[] _met = new double[1];

        public Communicator Communicator => communicator;

        public double AllReduce(BenchLeaves leaves, int operation)
        {
            BenchLeaves.CopyRotated(_leaf, operation, _own);
            WaitForAll(operation);
            var began = Stopwatch.GetTimestamp();
            communicator.AllReduce<float>(
                new Operation(operation, 1),
                [(TreeNode.Leaf(communicator.Rank), _own)],
                communicator.Size,
                _result
            );
            var seconds = Stopwatch.GetElapsedTime(began).TotalSeconds;
            return leaves.IsSum(_result, operation)
                ? seconds
                : throw new InvalidOperationException(
                    $"the result of all-reduce {operation} is wrong on rank {communicator.Rank} of {communicator.Size}"
                );
        }

        private void WaitForAll(int operation) =>
            communicator.AllReduce<double>(
                new Operation(operation, 0),
                [(TreeNode.Leaf(communicator.Rank), new[] { 1.0 })],
                communicator.Size,
                _met
            );
    }
}

/// <summary>Measurements of several all-reduces in one process.</summary>
/// <param name="AllocatedBytes">Managed memory that the process allocated from the first all-reduce to the last.</param>
internal sealed record RankRound(IReadOnlyList<double> Seconds, long AllocatedBytes);
