using System.Runtime.ExceptionServices;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;

namespace DivCo.Collectives.Tests;

/// <summary>
/// Test runner for all ranks of a quorum, which is a set of workers that train a trial together. Each rank has its own thread, like a device.
/// </summary>
internal static class Ranks
{
    private static readonly TimeSpan Deadline = TimeSpan.FromSeconds(60);

    public static readonly Uri Here = new("http://127.0.0.1:1/");

    /// <summary>Returns a quorum whose ranks are all in one process.</summary>
    public static Quorum LocalQuorum(int size, uint epoch = 1, string trialId = "sweep/0") =>
        new(
            trialId,
            epoch,
            [.. Enumerable.Range(0, size).Select(r => $"silo/cpu{r:D3}")],
            [.. Enumerable.Repeat(Here, size)]
        );

    public static T[] RunLocally<T>(int size, Func<Communicator, T> rankBody)
    {
        var hub = new ExchangeHub();
        var quorum = LocalQuorum(size);
        return Run(size, rank =>
        {
            using var communicator = hub.Join(
                quorum,
                rank,
                ExchangeTimeouts.Default,
                TestContext.Current.CancellationToken
            );
            return rankBody(communicator);
        });
    }

    public static T[] Run<T>(int size, Func<int, T> rankBody)
    {
        var results = new T[size];
        var errors = new ExceptionDispatchInfo?[size];
        var threads = Enumerable
            .Range(0, size)
            .Select(rank => new Thread(() =>
            {
                try
                {
                    results[rank] = rankBody(rank);
                }
                catch (Exception exception)
                {
                    errors[rank] = ExceptionDispatchInfo.Capture(exception);
                }
            })
            {
                IsBackground = true,
                Name = $"rank {rank}",
            })
            .ToArray();
        foreach (var thread in threads)
        {
            thread.Start();
        }

        for (var rank = 0; rank < size; rank++)
        {
            Assert.True(
                threads[rank].Join(Deadline),
                $"Rank {rank} of {size} did not finish within {Deadline.TotalSeconds} s."
            );
        }

        foreach (var error in errors)
        {
            error?.Throw();
        }

        return results;
    }

    /// <summary>Runs one all-reduce, to which this rank contributes the buffers of its own shards. The buffers of absent shards are null.</summary>
    public static float[] AllReduce(this Communicator communicator, Operation operation, float[]?[] leaves, int length)
    {
        var tree = new ReductionTree<float[]>((left, right) => [.. left.Zip(right, (one, other) => one + other)]);
        var range = ShardRanges.For(leaves.Length, communicator.Size, communicator.Rank);
        for (var shard = range.Start; shard < range.End; shard++)
        {
            tree.Put(TreeNode.Leaf(shard), leaves[shard]);
        }

        var result = new float[length];
        communicator.AllReduce(
            operation,
            [.. tree.Nodes.Select(node => (node.Node, node.Sum.AsMemory()))],
            leaves.Length,
            result
        );
        return result;
    }
}
