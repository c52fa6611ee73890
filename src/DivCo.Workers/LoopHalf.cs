using System.Diagnostics;
using System.Text.Json;
using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Loops;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;

namespace DivCo.Workers;

/// <summary>Users' loops, which compute in children with the user's Python.</summary>
public sealed class LoopHalf : TrainingHalf
{
    /// <summary>The option of a server that only trains loops, and so loads no libtorch.</summary>
    public const string ServerOption = "--python-only";

    internal LoopHalf() { }

    public override bool OccupiesIdleGpus => false;

    public override bool HasSlowCheck => true;

    /// <inheritdoc cref="PythonCheckpoint.Exists"/>
    public static bool HasCheckpoint(string folder) => PythonCheckpoint.Exists(folder);

    /// <inheritdoc cref="PythonStepInputs.ListStored"/>
    public static IEnumerable<CodeInput> ListStored(SweepFolder sweep) => PythonStepInputs.ListStored(sweep);

    /// <summary>Returns the files and environment variables that any trial of an earlier sweep has read, and that differ now.</summary>
    /// <param name="bundle">The path of the loop's trusted bundle.</param>
    public static IReadOnlyList<string> ListChangedReads(SweepFolder earlier, string bundle, CancellationToken cancel)
    {
        try
        {
            return [.. PythonStepInputs.ListChanged(earlier, bundle, cancel).Select(read => read.Name)];
        }
        catch (ChildException)
        {
            return [$"its {Path.GetFileName(earlier.Reads)}, which can't be compared"];
        }
    }

    /// <summary>Creates a trial's loop in children of a server, and checks that it has the inputs of its sweep.</summary>
    /// <exception cref="ChildException">The loop has failed, or has other inputs.</exception>
    public static OpenedLoop OpenReplica(
        TrainingConfig config,
        ChildHost host,
        LoopWorker worker,
        CancellationToken cancel
    )
    {
        config = config with { Step = InSweep(config.Step!, worker.Sweep) with { Trust = worker.Trust } };
        var replica = new PythonReplica(config, host with { FoundReads = worker.ShareLateReads }, cancel);
        try
        {
            if (worker.CompareLibraries(replica) is { } warning)
            {
                host.Warned(warning);
            }

            worker.ShareInputs(replica);
        }
        catch
        {
            replica.Dispose();
            throw;
        }

        return new(replica, replica.Versions, replica.Summary, replica.Warnings);
    }

    /// <summary>Records the next step of a recomputed loop, so that the user's process can run it.</summary>
    public static void RecordStep(Recomputation recomputation, StepRecording recording) =>
        ((PythonReplica)recomputation.Replica).RecordStep(recomputation, recording);

    /// <inheritdoc cref="PythonStepLoading.Write"/>
    public static JsonElement PrepareLoading(
        TrainingConfig config,
        string checkpoint,
        CheckpointManifest manifest,
        string folder
    ) => PythonStepLoading.Write(config, checkpoint, manifest, folder);

    public override void PrepareCheck(string? instructions) => ForkServer.Prepare(instructions);

    public override void PrepareServer(ProcessStartInfo start)
    {
        start.ArgumentList.Add(ServerOption);
        ForkServer.Prepare(CpuInstructions.Wanted)?.Lend(start);
    }

    public override FoundDevices FindDevices(DeviceChoice choice) =>
        DeviceSlot.FindOnThisMachine(choice, findLibtorch: null);

    public override Task<GpuTestFailure?> TestAsync(Gpu gpu, TimeSpan limit, CancellationToken cancel) =>
        Task.Run(() => GpuTest.RunInPython(gpu, limit, cancel), cancel);

    public override Task<CheckedSweep> CheckAsync(CheckedSweep sweep, ICheckHost host, CancellationToken cancel) =>
        new LoopCheck(host, cancel).RunAsync(sweep);

    public override Task<CheckedSweep> ObserveAsync(CheckedSweep sweep, ICheckHost host, CancellationToken cancel) =>
        new LoopCheck(host, cancel).ObserveAsync(sweep);

    public override string? CheckNewSearch(ResolvedSpec asked, SweepSpec stored) =>
        GoalCheck.CheckNewSearch(asked, stored);

    public override bool CanCompareData(StepObservations? observed) => observed is { CanCompareData: true };

    public override string DescribeComparedData(StepObservations? observed, StepObservations? earlier) =>
        observed?.DescribeData(earlier) ?? "none of the data";

    public override TrainingConfig LocateCode(TrainingConfig config, SweepFolder sweep, Func<string> requireBundle) =>
        config with
        {
            Step = InSweep(config.Step!, sweep) with { File = requireBundle() },
        };

    public override Dataset? OpenTrainingImages(TrainingConfig config) => null;

    public override OpenedDevice Open(Gpu? gpu) => Open(gpu, HostedShards.All);

    /// <remarks>That needs the state before the step, because the steps and the data draw from the same generators.</remarks>
    public override Task<StepBatch> WriteBatchAsync(
        FileStream file,
        int step,
        IPastTrial trial,
        CancellationToken cancel
    ) => trial.UseStateAsync(step - 1, replica => LoopBatch.Write(file, (PythonReplica)replica));

    public override CodeInput? FindState(string checkpoint) => PythonCheckpoint.FindState(checkpoint);

    public override string? FindMismatch(string checkpoint, CheckpointManifest manifest) =>
        PythonCheckpoint.FindMismatch(checkpoint, manifest);

    public override ExportedFiles Export(
        TrainingConfig config,
        string checkpoint,
        CheckpointManifest manifest,
        string folder
    )
    {
        var export = PythonStepExport.Write(checkpoint, manifest, folder);
        return new([.. export.Files, .. ModelExport.WriteValues(manifest, folder)])
        {
            Frozen = export.Frozen,
            Lacks = export.Lacks,
            Warning = export.Warning,
        };
    }

    internal override OpenedDevice OpenToMeasure(Gpu? gpu) => Open(gpu, HostedShards.First);

    internal override double EstimateStepSeconds(Replica replica, IEnumerable<double> measured)
    {
        // The slowest step is probably one with an audit, and these soon become rare.
        var seconds = measured.Order().SkipLast(1).Average();

        // Only some of the shards have trained.
        var loop = (PythonReplica)replica;
        return loop.Memory.Shards > 1 ? seconds * loop.Memory.Shards / loop.ChildCount : seconds;
    }

    private static OpenedDevice Open(Gpu? gpu, HostedShards shards)
    {
        var hardwareClass = ChildHardware.DescribeClass(gpu?.Hardware);
        return new(hardwareClass, Create);

        Replica Create(
            TrainingConfig config,
            Dataset? _,
            Resources resources,
            StepRecording? recording,
            CancellationToken cancel
        )
        {
            var host = new ChildHost(hardwareClass)
            {
                Gpu = gpu?.Id,
                DataloaderWorkers = ChildHost.ReadDataloaderWorkers(resources),
                Recording = recording,
                Shards = shards,
                FileUse = FileUse.Visit,
                Kill = cancel,
            };
            return new PythonReplica(config, host, cancel);
        }
    }

    private static PythonStepConfig InSweep(PythonStepConfig step, SweepFolder sweep) =>
        step with
        {
            Sweep = sweep,
            Rules = SweepCall.ReadRules(sweep),
        };
}
