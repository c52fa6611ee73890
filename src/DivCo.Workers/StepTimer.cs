using System.Diagnostics;
using DivCo.Api.V1;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Settings;

namespace DivCo.Workers;

/// <summary>Measures the time of a step on one device of this machine. It trains for some seconds in the same way as a server.</summary>
public static class StepTimer
{
    /// <summary>Fewest steps of a measurement. The first ones are much slower: libtorch chooses kernels and allocates memory, and a child audits them.</summary>
    private const int FewestSteps = 4;

    /// <summary>Trains for the given time, and measures the second half of the steps. Until then, .NET still compiles.</summary>
    /// <param name="locate">Returns the path of the file that a value of one of the <see cref="UploadFields"/> names.</param>
    public static double Run(
        TrialSpec trial,
        Resources resources,
        TimeSpan time,
        DeviceSlot slot,
        Func<string, string> locate,
        CancellationToken cancel
    )
    {
        if (slot.Gpu is null)
        {
            CpuInstructions.Select(hardwareClass: null); // as in a new divco run
        }

        var folder = Directory.CreateTempSubdirectory("divco-measure-").FullName;
        try
        {
            var half = TrainingHalf.Of(trial);
            using var replica = CreateReplica(
                half,
                TrainingConfig.Parse(trial).LocateFiles(locate),
                resources,
                slot.Gpu,
                cancel
            );
            return half.EstimateStepSeconds(replica, Measure(replica, trial, time, folder, cancel));
        }
        finally
        {
            Deletion.Delete(new WorkingFolder(folder));
        }
    }

    private static Replica CreateReplica(
        TrainingHalf half,
        TrainingConfig parsed,
        Resources resources,
        Gpu? gpu,
        CancellationToken cancel
    )
    {
        var config = parsed with
        {
            Steps = Math.Max(parsed.Spec.Steps, FewestSteps),
            ReportEvery = 1,
            CheckpointEvery = int.MaxValue,
        };
        half.CheckMemory(config, gpu?.MemoryBytes);
        var images = half.OpenTrainingImages(config);
        return half.OpenToMeasure(gpu).CreateReplica(config, images, resources, recording: null, cancel);
    }

    /// <summary>Returns the seconds of each step in the second half of a training.</summary>
    private static IEnumerable<double> Measure(
        Replica replica,
        TrialSpec trial,
        TimeSpan time,
        string folder,
        CancellationToken cancel
    )
    {
        using var communicator = new ExchangeHub().Join(
            new Quorum("measure/0", 1, ["measure/0"], [new Uri("http://127.0.0.1:1/")]),
            0,
            ExchangeTimeouts.Default,
            cancel
        );
        var ends = new List<long>();
        TrainingLoop.Run(
            new TrainingRun
            {
                Replica = replica,
                ActivationMemory = ActivationMemory.AllShards,
                Communicator = communicator,
                Checkpoints = new CheckpointFolder(folder),
                SamplesFolder = Path.Combine(folder, "samples"),
                TrialHash = TrialHash.Of(trial),
                Report = _ => ends.Add(Stopwatch.GetTimestamp()),
                CheckpointWritten = _ => { },
                StopRequested = () => ends.Count >= FewestSteps && Stopwatch.GetElapsedTime(ends[0]) >= time,
            },
            cancel
        );
        var steps = ends.Count / 2;
        return ends.Zip(ends.Skip(1), Stopwatch.GetElapsedTime).TakeLast(steps).Select(one => one.TotalSeconds);
    }
}
