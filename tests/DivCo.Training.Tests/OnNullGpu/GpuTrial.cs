using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Gan.Paired;
using DivCo.Training.Tests.Gan.Unpaired;

namespace DivCo.Training.Tests.OnNullGpu;

/// <summary>A small trial whose steps are of two kinds, in turns.</summary>
internal sealed record GpuTrial(TrainingConfig Config, Dataset Data)
{
    public ActivationMemory Memory { get; init; }

    /// <summary>True to give the checkpoints their samples.</summary>
    public bool IsMeasured { get; init; }

    /// <summary>Returns a trial with a falling learning rate and a running average.</summary>
    public static GpuTrial Create(string name, int dataShards = 1, int negativeShards = 1)
    {
        var classes = TestTrials.Config(dataShards, negativeShards);
        var (config, data) = name switch
        {
            "classes" => (classes, (Dataset)TestTrials.Modes),
            "norms" => (
                classes with
                {
                    Model = classes.Model with { Norm = Norm.Batch, SpectralNorm = true },
                },
                TestTrials.Modes
            ),
            "penalty" => (classes with { R1 = 10 }, TestTrials.Modes),
            "two optimizers" => (classes with { Optimizers = TestTrials.TwoOptimizers }, TestTrials.Modes),
            "paired" => (PairedTrials.Config(dataShards, negativeShards), PairedTrials.Waves),
            "unpaired" => (UnpairedTrials.Config(dataShards, negativeShards), UnpairedTrials.Waves),
            _ => throw new ArgumentOutOfRangeException(nameof(name)),
        };

        // With shards of negatives, the steps have two contrasted samples and one, in turns.
        var samples = config.Task == "class_conditional" ? 2 : 1;
        (samples, var every) = negativeShards > 1 ? (3, 2) : (samples, 2 * samples);
        return new GpuTrial(
            config with
            {
                BatchSize = samples * dataShards,
                Negatives = 2,
                ContrastEvery = every,
                Steps = 6,
                CheckpointEvery = 5,
                Optimizer = config.Optimizer with { EmaDecay = 0.9, Schedule = new(DecayCurve.Linear, 3, 7) },
            },
            data
        );
    }

    /// <summary>Runs a function for each rank. Ranks of different servers are connected by gRPC, like those of different processes.</summary>
    /// <param name="processes">Number of ranks in each server.</param>
    public static async Task<T[]> RunRanks<T>(int[] processes, Func<Communicator, T> run)
    {
        var servers = await ExchangeServer.StartManyAsync(processes.Length);
        try
        {
            var ofRanks = servers.Zip(processes, Enumerable.Repeat).SelectMany(server => server).ToArray();
            var quorum = ExchangeServer.QuorumOf(ofRanks);
            var cancel = TestContext.Current.CancellationToken;
            return await Task.WhenAll(
                ofRanks.Select(
                    (server, rank) =>
                        Task.Factory.StartNew(
                            () =>
                            {
                                using var communicator = server.Hub.Join(
                                    quorum,
                                    rank,
                                    ExchangeTimeouts.Default,
                                    cancel
                                );
                                return run(communicator);
                            },
                            cancel,
                            TaskCreationOptions.LongRunning,
                            TaskScheduler.Default
                        )
                )
            );
        }
        finally
        {
            await Task.WhenAll(servers.Select(server => server.DisposeAsync().AsTask()));
        }
    }

    /// <summary>Trains with the real loop, and checks that all ranks end with the same state.</summary>
    /// <param name="deviceOf">Returns the device of a rank.</param>
    /// <returns>The hashes of the checkpoints, and the losses, norms and skips of all steps.</returns>
    /// <inheritdoc cref="RunRanks"/>
    public async Task<string[]> Train(Func<int, ComputeDevice> deviceOf, params int[] processes)
    {
        using var folder = new TrainingFolder { IsMeasured = IsMeasured };
        var hashes = await RunRanks(processes, communicator =>
        {
            using var replica = new BuiltInReplica(Config, Data, deviceOf(communicator.Rank));
            var run = folder.Rank(replica, communicator) with { ActivationMemory = Memory };
            TrainingLoop.Run(run, TestContext.Current.CancellationToken);
            return replica.Sha256();
        });
        Assert.Single(hashes.Distinct());
        return
        [
            .. folder.Written.Select(checkpoint => checkpoint.Manifest.StateSha256),
            .. from report in folder.Reports
            from metric in report.Metrics
            where metric.Key != MetricNames.SamplesPerS
            select $"step {report.Step}: {metric.Key} {metric.Value:R}",
        ];
    }
}
