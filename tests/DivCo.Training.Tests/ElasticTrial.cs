using System.Collections.Concurrent;
using DivCo.Engine.Training;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;

namespace DivCo.Training.Tests;

/// <summary>
/// The devices of one trial, each with its replica. A test lets one set of devices train after another, each set in its own quorum epoch.
/// </summary>
internal sealed class ElasticTrial : IDisposable
{
    public const int Devices = 5;

    private readonly TrainingConfig _config;

    /// <param name="data">The training images. Null for the synthetic data set.</param>
    /// <param name="isMeasured">True to give the checkpoints their samples.</param>
    public ElasticTrial(TrainingConfig config, Dataset? data = null, bool isMeasured = false)
    {
        _config = config;
        Folder = new TrainingFolder { Data = data ?? TestTrials.Modes, IsMeasured = isMeasured };
        Replicas = [.. Enumerable.Range(0, Devices).Select(_ => Folder.Replica(config))];
        Hashes = GetBaselineHashes(config, Folder.Data);
    }

    public TrainingFolder Folder { get; }

    public BuiltInReplica[] Replicas { get; }

    /// <summary>Number of updates in the whole trial.</summary>
    public int Updates => Replicas[0].EnsureState().Task.Updates.Count * _config.Steps;

    /// <summary>State hashes of the undisturbed run, by number of updates.</summary>
    public IReadOnlyDictionary<long, string> Hashes { get; }

    /// <summary>
    /// Trains on <paramref name="workers"/> devices, starting with device <paramref name="first"/>. The
    /// devices in <paramref name="aborted"/> are aborted before the update <paramref name="abortAt"/>.
    /// </summary>
    /// <returns>The exception that ended each rank. Null if the rank reached the last step.</returns>
    public Exception?[] Run(int workers, uint epoch, long abortAt = -1, int[]? aborted = null, int first = 0) =>
        Run([.. Enumerable.Range(first, workers)], epoch, abortAt, aborted ?? []);

    /// <param name="members">Device numbers, in the order of their ranks.</param>
    /// <param name="abortAt">The update before which the devices in <paramref name="aborted"/> are aborted. With -1, no device is aborted.</param>
    public Exception?[] Run(int[] members, uint epoch, long abortAt, int[] aborted)
    {
        var aborts = Array.ConvertAll(members, _ => new CancellationTokenSource());
        try
        {
            return Ranks.Run(
                Array.ConvertAll(members, device => $"test/cpu{device}"),
                epoch,
                rank => aborts[rank].Token,
                communicator =>
                {
                    var replica = Replicas[members[communicator.Rank]];
                    var run = Folder.Rank(replica, communicator) with
                    {
                        StopRequested = () => AtUpdate(replica.Updates),
                    };
                    return Record.Exception(() => TrainingLoop.Run(run, aborts[communicator.Rank].Token));
                }
            );
        }
        finally
        {
            Array.ForEach(aborts, abort => abort.Dispose());
        }

        bool AtUpdate(long update)
        {
            if (update == abortAt)
            {
                Array.ForEach(aborted, device => aborts[Array.IndexOf(members, device)].Cancel());
            }

            return false;
        }
    }

    public void Send(int source, int[] receivers)
    {
        var from = Replicas[source];
        foreach (var receiver in receivers.Where(device => device != source))
        {
            using var stream = new MemoryStream();
            from.Write(stream);
            stream.Position = 0;
            Replicas[receiver].Receive(stream, from.CountStateBytes(), from.Updates, from.Sha256(), default);
            Assert.Equal(from.Sha256(), Replicas[receiver].Sha256());
        }
    }

    public int Furthest(IEnumerable<int> devices) => devices.MaxBy(device => Replicas[device].Updates);

    /// <summary>Checks that a device holds the same state as the undisturbed run after the same number of updates.</summary>
    public void AssertAtACommit(int device) =>
        Assert.Equal(Hashes[Replicas[device].Updates], Replicas[device].Sha256());

    public void AssertFinishedAsUndisturbed(int workers) => Assert.All(Enumerable.Range(0, workers), device =>
        {
            Assert.Equal(_config.Steps, Replicas[device].Step);
            AssertAtACommit(device);
        });

    public void Dispose()
    {
        Array.ForEach(Replicas, replica => replica.Dispose());
        Folder.Dispose();
    }

    /// <summary>Trains undisturbed on one worker, and returns the state hash before each update and at the end.</summary>
    private static Dictionary<long, string> GetBaselineHashes(TrainingConfig config, Dataset data)
    {
        var hashes = new ConcurrentDictionary<long, string>();
        using var folder = new TrainingFolder { Data = data, IsMeasured = false };
        using var replica = folder.Replica(config);
        Ranks.Run(1, communicator =>
            TrainingLoop.Run(folder.Rank(replica, communicator) with { StopRequested = Note }, default)
        );
        Note();
        return hashes.ToDictionary();

        bool Note()
        {
            hashes[replica.Updates] = replica.Sha256();
            return false;
        }
    }
}
