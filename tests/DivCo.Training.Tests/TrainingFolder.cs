using System.Security.Cryptography;
using DivCo.Collectives;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Diagnosis;
using DivCo.Engine.Training;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;

namespace DivCo.Training.Tests;

/// <summary>A temporary folder for one trial. It can run the trial, and keeps all reports and checkpoints.</summary>
internal sealed class TrainingFolder : IDisposable
{
    public const string TrialHash = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

    private readonly string _path;
    private readonly TemporaryFolder? _temporary;

    /// <param name="path">An existing folder. Null creates a temporary one, which is deleted at the end.</param>
    public TrainingFolder(string? path = null)
    {
        if (path is null)
        {
            _temporary = new TemporaryFolder();
            path = _temporary.Path;
        }

        _path = path;
    }

    public string Samples => Path.Combine(_path, "samples");

    public CheckpointFolder Checkpoints => new(Path.Combine(_path, "checkpoints"));

    public List<StepReport> Reports { get; } = [];

    public List<SkipReport> Skips { get; } = [];

    public List<WrittenCheckpoint> Written { get; } = [];

    public Dataset Data { get; init; } = TestTrials.Modes;

    public Patience? Patience { get; init; }

    /// <summary>False to save checkpoints without a picture and sample metrics. Their hundreds of samples cost more than a test's few steps.</summary>
    public bool IsMeasured { get; init; } = true;

    /// <summary>Returns the device of a rank.</summary>
    public Func<int, ComputeDevice> DeviceOf { get; init; } = _ => ComputeDevice.Cpu;

    /// <summary>The hub through which the ranks exchange sums. Null creates one for each run.</summary>
    public ExchangeHub? Hub { get; init; }

    /// <summary>Trains a trial without measuring it, and returns the hash of its last state.</summary>
    /// <param name="data">Null for the synthetic classes.</param>
    public static string Train(
        TrainingConfig config,
        int workers,
        ActivationMemory memory = ActivationMemory.AllShards,
        Dataset? data = null
    )
    {
        using var folder = new TrainingFolder { Data = data ?? TestTrials.Modes, IsMeasured = false };
        folder.Run(config, workers, memory: memory);
        return folder.StateHash;
    }

    /// <summary>Runs all ranks of a trial to the end, and returns their common outcome.</summary>
    public TrainingOutcome Run(
        TrainingConfig config,
        int workers,
        string? resumeFrom = null,
        Func<bool>? stop = null,
        ActivationMemory memory = ActivationMemory.AllShards
    ) =>
        Assert.Single(
            Ranks
                .Run(
                    workers,
                    communicator =>
                    {
                        using var replica = Replica(config, resumeFrom, communicator.Rank);
                        return TrainingLoop.Run(
                            Rank(replica, communicator) with
                            {
                                StopRequested = stop ?? (() => false),
                                ActivationMemory = memory,
                            },
                            default
                        ) with
                        {
                            CheckpointWait = default,
                            CheckpointFlush = default,
                        };
                    },
                    Hub
                )
                .Distinct()
        );

    /// <summary>Returns a new replica, with the state of a checkpoint or the initial state.</summary>
    public BuiltInReplica Replica(TrainingConfig config, string? checkpoint = null, int rank = 0)
    {
        var replica = new BuiltInReplica(config, Data, DeviceOf(rank));
        if (checkpoint is not null)
        {
            replica.Load(Checkpoints, checkpoint, TrialHash);
        }

        return replica;
    }

    /// <summary>Returns a run whose checkpoints are evaluated.</summary>
    public TrainingRun Rank(BuiltInReplica replica, Communicator communicator, TrialEvaluation evaluation)
    {
        replica.Measurement = new() { Evaluation = evaluation };
        return Rank(replica, communicator);
    }

    public TrainingRun Rank(BuiltInReplica replica, Communicator communicator) =>
        new()
        {
            Replica = replica,
            ActivationMemory = ActivationMemory.AllShards,
            Communicator = communicator,
            Checkpoints = Checkpoints,
            SamplesFolder = Samples,
            TrialHash = TrialHash,
            Report = Reports.Add,
            Skipped = Skips.Add,
            CheckpointWritten = Keep,
            StopRequested = () => false,
            Patience = Patience,
            UnmeasuredUntil = IsMeasured ? 0 : int.MaxValue,
        };

    /// <summary>
    /// Adds a checkpoint to the list. After its evaluation, the checkpoint is reported again, and the new report replaces the first one.
    /// </summary>
    private void Keep(WrittenCheckpoint written)
    {
        Written.RemoveAll(known => known.Name == written.Name);
        Written.Add(written);
    }

    /// <summary>SHA-256 of weights, moments and step of the last checkpoint.</summary>
    public string StateHash => Written[^1].Manifest.StateSha256;

    public string FileHash(string file) =>
        Convert.ToHexStringLower(SHA256.HashData(File.ReadAllBytes(Path.Combine(Written[^1].Path, file))));

    public void Dispose() => _temporary?.Dispose();
}
