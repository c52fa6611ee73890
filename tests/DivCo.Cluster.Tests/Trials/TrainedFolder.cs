using System.Net;
using DivCo.Api.V1;
using DivCo.Cluster.Options;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;

namespace DivCo.Cluster.Tests.Trials;

/// <summary>Results folder with made-up checkpoints, so that the tests needn't train any trial.</summary>
internal sealed class TrainedFolder : IDisposable
{
    /// <summary>Hardware class of the checkpoints. Devices of one class compute equal results bit for bit.</summary>
    public const string Hardware = "cpu avx2";

    private readonly TemporaryFolder _folder = new();

    public TrainedFolder()
    {
        Options = new ServerOptions
        {
            Role = ServerRole.All,
            Name = "a",
            Cluster = "divco",
            Records = Path.Combine(_folder.Path, "data"),
            Results = _folder.Path,
            Devices = [],
            Listen = IPAddress.Loopback,
            Advertise = IPAddress.Loopback,
            AdminListen = IPAddress.Loopback,
            ApiPort = 0,
            ExchangePort = 0,
            AdminPort = 0,
            SiloPort = 0,
            GatewayPort = 0,
        };
    }

    public ServerOptions Options { get; }

    /// <summary>Writes a checkpoint with its picture and sample metrics. It claims to be trained on the data set "images".</summary>
    public WrittenCheckpoint Write(TrialId id, TrialSpec trial, int step, float weight = 0, uint epoch = 4)
    {
        var samples = Directory.CreateDirectory(Options.GetTrialFolders(id).Samples).FullName;
        File.WriteAllBytes(Path.Combine(samples, $"step-{step:D6}.png"), []);
        var metrics = new Dictionary<string, double> { [MetricNames.Diversity] = 1, [MetricNames.SampleVariance] = 1 };
        return CheckpointFolder.AddSampleMetrics(WriteWeights(id, trial, step, weight, epoch), metrics);
    }

    public void Dispose() => _folder.Dispose();

    private WrittenCheckpoint WriteWeights(TrialId id, TrialSpec trial, int step, float weight, uint epoch) =>
        new CheckpointFolder(Options.GetTrialFolders(id).Checkpoints).Write(
            new TrainingSnapshot(step, [new TensorRecord("weight", [1], new float[] { step + weight })], []),
            new CheckpointFacts(
                id.ToString(),
                TrialHash.Of(trial),
                epoch,
                Hardware,
                new Dictionary<string, double>(),
                TrialFile.Write(trial),
                "images"
            )
        );
}
