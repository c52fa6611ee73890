using System.Diagnostics;
using DivCo.Api.V1;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Loops;
using DivCo.Platform;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;

namespace DivCo.Workers;

/// <summary>Measures the time of a step on one device of this machine. It trains for some seconds in the same way as a server.</summary>
internal static class StepMeasurement
{
    /// <summary>Fewest steps of a measurement. The first ones are much slower: libtorch chooses kernels and allocates memory, and a child audits them.</summary>
    private const int FewestSteps = 4;

    /// <summary>Returns the seconds of a step of the sweep's first trial. If the training fails, prints the reason and returns null.</summary>
    /// <param name="results">The results folder, which knows the GPUs of other runs. Null for the usual one.</param>
    public static async Task<double?> MeasureAsync(
        ResolvedSpec resolved,
        int seconds,
        string? results,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        var spec = resolved.Complete;
        var first = SearchMethods
            .Get(spec.Method)
            .Method.Next(
                SweepSpace.Create(spec),
                new SearchResults(spec.Seed, 0, [], []),
                new Draws(spec.Seed, 0, "search")
            );
        var trial = SweepDefaults.Resolve(spec, first.Parameters);
        var runtime = TrainingWay.Of(trial).Runtime;
        try
        {
            var (slots, _, error) = await LocalMachine.FindAsync(ChooseDevices(spec), cancel, runtime);
            if (slots.Count == 0)
            {
                throw new TorchUnusableException(error ?? "this machine has no device to train on");
            }

            var time = TimeSpan.FromSeconds(seconds);
            return await new CheckDevice(results, runtime, terminal, cancel).RunAsync(slots, (gpu, stop) =>
                Run(trial, spec.Resources, time, slots.First(slot => slot.Gpu == gpu), stop)
            );
        }
        catch (Exception e) when (Invocation.IsExpected(e))
        {
            Invocation.WriteErrors(e, terminal);
            return null;
        }
    }

    /// <summary>Trials with several threads only train on CPUs.</summary>
    private static DeviceChoice ChooseDevices(SweepSpec spec) =>
        WorkerCount.FindMostThreads(spec) > 1
            ? DeviceChoice.All.Resolve(gpus: 0, Environment.ProcessorCount)
            : DeviceChoice.All;

    /// <summary>Trains for the given time, and measures the second half of the steps. Until then, .NET still compiles.</summary>
    public static double Run(
        TrialSpec trial,
        Resources resources,
        TimeSpan time,
        DeviceSlot slot,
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
            using var replica = CreateReplica(trial, resources, slot, cancel);
            var seconds = Measure(replica, trial, time, folder, cancel);

            // Only some of the shards have trained.
            return replica is PythonReplica { Memory.Shards: > 1 } sharded
                ? seconds * sharded.Memory.Shards / sharded.ChildCount
                : seconds;
        }
        finally
        {
            Deletion.Delete(new WorkingFolder(folder));
        }
    }

    private static Replica CreateReplica(
        TrialSpec trial,
        Resources resources,
        DeviceSlot slot,
        CancellationToken cancel
    )
    {
        var parsed = PythonStepCheck.Parse(trial);
        var config = parsed with
        {
            Steps = Math.Max(trial.Steps, FewestSteps),
            ReportEvery = 1,
            CheckpointEvery = int.MaxValue,
        };
        var runtime = TrainingHalf.Of(TrainingWay.Of(trial));
        runtime.CheckMemory(config, slot.Gpu);
        var rows = PythonStepCheck.OpenRows(config, trial);
        return runtime.OpenToMeasure(slot.Gpu).CreateReplica(config, rows, resources, recording: null, cancel);
    }

    private static double Measure(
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
        var durations = ends.Zip(ends.Skip(1), Stopwatch.GetElapsedTime)
            .TakeLast(steps)
            .Select(one => one.TotalSeconds);

        // The slowest step of a child is probably one with an audit, and these soon become rare.
        return trial.HasModule ? durations.Order().SkipLast(1).Average() : durations.Average();
    }
}
