using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using System.Text.Json;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Cluster.Trials;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training;
using DivCo.Training.Checkpoints;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Steps;

namespace DivCo.Cluster.Commands;

/// <summary>
/// The command <c>divco-server measure</c>: measures how long a step of a trial takes on one device of this machine. The command trains for some
/// seconds, in the same way as a server.
/// </summary>
internal static class MeasureCommand
{
    /// <summary>
    /// Number of warm-up steps, which aren't measured. The first steps are slower, because libtorch still chooses kernels and allocates memory.
    /// </summary>
    private const int Warmup = 2;

    private static readonly JsonSerializerOptions _json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
    };
    private static readonly Option<double> _seconds = new("--seconds")
    {
        DefaultValueFactory = _ => 5,
        Description = "Seconds to train for; always trains at least three steps",
    };

    public static Command Create() =>
        new Command(
            "measure",
            "Measure a step of a trial. Reads the trial as JSON from standard input and prints one JSON object."
        )
        {
            _seconds,
        }.WithAction(Run);

    private static void Run(ParseResult parsed, CancellationToken cancel)
    {
        var trial = OfflineCommand.ReadTrial();
        var (devices, _, error) = DeviceSlot.FindOnThisMachine(DeviceChoice.All);
        if (devices.Count == 0)
        {
            throw new OfflineException(error ?? "this machine has no device to train on");
        }

        var folder = Directory.CreateTempSubdirectory("divco-measure-").FullName;
        try
        {
            Console.Out.WriteLine(
                JsonSerializer.Serialize(Measure(trial, devices[0], folder, parsed.GetValue(_seconds), cancel), _json)
            );
        }
        catch (Exception e) when (e is DatasetException or TrainingConfigException)
        {
            throw new OfflineException(e.Message, e);
        }
        finally
        {
            Deletion.Delete(new WorkingFolder(folder));
        }
    }

    private static object Measure(
        TrialSpec trial,
        DeviceSlot slot,
        string folder,
        double seconds,
        CancellationToken cancel
    )
    {
        var root = Environment.GetEnvironmentVariable(DatasetCatalog.DataRootVariable);
        var config = TrainingConfig.Parse(trial, path => path) with
        {
            Steps = Math.Max(trial.Steps, Warmup + 1),
            ReportEvery = 1,
            CheckpointEvery = int.MaxValue,
        };
        using var replica = new TrainingReplica(
            config,
            DatasetCatalog.Open(config, Split.Train, root),
            LocalDevices.PlaceOf(slot)
        );
        using var communicator = new ExchangeHub().Join(
            new Quorum("measure/0", 1, ["measure/0"], [new Uri("http://127.0.0.1:1/")]),
            0,
            ExchangeTimeouts.Default,
            cancel
        );
        var (steps, began, ended, written) = (0, 0L, 0L, (WrittenCheckpoint?)null);
        TrainingLoop.Run(
            new TrainingRun
            {
                Replica = replica,
                ActivationMemory = ActivationMemory.AllShards,
                Communicator = communicator,
                Checkpoints = new CheckpointFolder(folder),
                SamplesFolder = Path.Combine(folder, "samples"),
                TrialHash = TrialHash.Of(trial),
                Report = report =>
                {
                    (steps, ended) = (report.Step, Stopwatch.GetTimestamp());
                    began = steps == Warmup ? ended : began;
                },
                CheckpointWritten = checkpoint => written = checkpoint,
                StopRequested = () => steps > Warmup && Stopwatch.GetElapsedTime(began).TotalSeconds >= seconds,
            },
            cancel
        );
        return new
        {
            device = slot.Gpu is { } gpu ? gpu.Model : Processor.Model,
            steps = steps - Warmup,
            step_seconds = Stopwatch.GetElapsedTime(began, ended).TotalSeconds / Math.Max(1, steps - Warmup),
            memory_bytes = slot.Gpu is { } used ? Nvml.Read(used.Id)?.UsedBytes : PeakMemory(),
            checkpoint_bytes = written?.Manifest.Files.Values.Sum(file => file.Bytes),
        };
    }

    /// <summary>Returns the peak memory of this process in bytes. Null if the system doesn't report it.</summary>
    private static long? PeakMemory()
    {
        const string Peak = "VmHWM:";
        var line = File.ReadLines("/proc/self/status")
            .FirstOrDefault(one => one.StartsWith(Peak, StringComparison.Ordinal));
        return
            line is not null
            && long.TryParse(line[Peak.Length..^2].Trim(), CultureInfo.InvariantCulture, out var kibibytes)
            ? kibibytes * 1024
            : null;
    }
}
