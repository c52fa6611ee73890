using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;

namespace DivCo.Workers;

/// <summary>The built-in tasks, which compute with the libtorch of this process.</summary>
public sealed class BuiltInHalf : TrainingHalf
{
    /// <summary>The variable that names the folder of the user's own networks.</summary>
    public const string NetworksVariable = NetworkFolder.Variable;

    internal BuiltInHalf() { }

    /// <summary>True if this process has a folder of the user's own networks.</summary>
    public static bool HasNetworks => NetworkFolder.IsNamed;

    public override bool OccupiesIdleGpus => true;

    private static string? DataRoot => Environment.GetEnvironmentVariable(KnownDataset.RootVariable);

    /// <exception cref="TorchUnusableException">No suitable libtorch was found, or it can't be loaded.</exception>
    public static Task LoadLibtorchAsync() => TorchRuntime.InitialiseAsync();

    /// <inheritdoc cref="NetworkCheck.Resolve"/>
    public static ResolvedSpec ResolveNetworks(ResolvedSpec spec) => NetworkCheck.Resolve(spec);

    /// <inheritdoc cref="NetworkCheck.Probe"/>
    public static void ProbeNetworks(
        ResolvedSpec spec,
        string? dataRoot,
        Func<TrainingConfig, TrainingConfig> locate
    ) => NetworkCheck.Probe(spec, dataRoot, locate);

    /// <summary>Opens a data set of this machine.</summary>
    /// <exception cref="DatasetException">The machine doesn't have it, or it's damaged.</exception>
    public static Dataset OpenImages(DatasetRequest request) => DatasetCatalog.Open(request);

    /// <inheritdoc cref="OpenImages(DatasetRequest)"/>
    public static Dataset OpenImages(TrainingConfig config, Split split) =>
        DatasetCatalog.Open(config, split, DataRoot);

    /// <summary>Returns which tensors a trial takes from the checkpoint that it starts from.</summary>
    /// <param name="source">The checkpoint's folder.</param>
    public static string DescribeStart(TrialSpec trial, string source)
    {
        var config = TrainingConfig.Parse(trial);
        return new BuiltInSource(source, trial.Origin, config, OpenImages(config, Split.Train)).Describe();
    }

    /// <summary>Creates the initial state of a trial on a server.</summary>
    /// <param name="trial">The settings from which <paramref name="config"/> was read.</param>
    /// <exception cref="ChildException">This machine lacks something that the trial needs.</exception>
    public static Replica OpenReplica(
        TrialSpec trial,
        TrainingConfig config,
        BuiltInWorker worker,
        CancellationToken cancel
    )
    {
        if (NetworkFolder.FindLack(config.Model) is { } lack)
        {
            throw ChildException.Missing(lack);
        }

        var images = worker.Images;
        var dataset = images.Open(trial, config, cancel);
        worker.CheckModules(config, dataset, cancel);
        return new BuiltInReplica(config, dataset, worker.Device.Compute)
        {
            Printed = worker.Printed,
            Measurement = new()
            {
                Evaluation = images.Evaluation,
                GetHeldOut = images.GetHeldOut,
                NotEvaluated = images.NotEvaluated,
                Memo = new(worker.SweepKey),
            },
        };
    }

    public override string? FindProblem() => TorchInstallation.FindProblem();

    public override void PrepareProcess() => TorchRuntime.RestartIfNeeded();

    public override FoundDevices FindDevices(DeviceChoice choice) =>
        DeviceSlot.FindOnThisMachine(choice, findLibtorch: () => TorchInstallation.Current);

    public override Task<GpuTestFailure?> TestAsync(Gpu gpu, TimeSpan limit, CancellationToken cancel) =>
        GpuTest.RunAsync(gpu, limit, cancel);

    public override async Task<CheckedSweep> CheckAsync(CheckedSweep sweep, ICheckHost host, CancellationToken cancel)
    {
        var counted = await ObserveAsync(sweep, host, cancel);
        return counted.Errors.Count > 0
            ? counted
            : await Computation.RunAsync(() => MetricCheck.Run(counted, host, cancel), cancel);
    }

    public override async Task<CheckedSweep> ObserveAsync(
        CheckedSweep sweep,
        ICheckHost host,
        CancellationToken cancel
    ) => EpochFields.LackRows(sweep.Spec) ? await Computation.RunAsync(() => CountImages(sweep, host), cancel) : sweep;

    public override CheckedSweep Probe(CheckedSweep sweep)
    {
        try
        {
            if (OwnNetworkFields.AreSet(sweep.Spec))
            {
                ProbeNetworks(sweep.Resolved, DataRoot, config => config);
            }

            return sweep;
        }
        catch (TrainingConfigException e)
        {
            return sweep.With([e.ToViolation()], []);
        }
        catch (Exception e) when (e is DatasetException or TorchUnusableException)
        {
            return sweep.With([], [new("trial.model", "your networks can't be tried on this machine")]);
        }
    }

    public override MemoryNeed EstimateLargest(SweepSpec complete)
    {
        var (trial, memory) = TrialMemory.FindLargest(complete);
        return new(trial, memory.CpuBytes(), memory.GpuBytes, memory.StateBytes, $"{memory}");
    }

    /// <remarks>A call hashes all images.</remarks>
    public override bool CanCompareData(StepObservations? observed) => true;

    public override string DescribeComparedData(StepObservations? observed, StepObservations? earlier) =>
        "all of the data";

    public override Dataset OpenTrainingImages(TrainingConfig config) => OpenImages(config, Split.Train);

    public override void CheckMemory(TrainingConfig config, long? gpuBytes, int workers = 1) =>
        TrialMemory.Estimate(config).ThrowIfAbove(gpuBytes, HostMemory.Bytes, workers);

    public override OpenedDevice Open(Gpu? gpu)
    {
        var device = LibtorchDevice.Open(gpu).Compute;
        return new(device.HardwareClass, (config, dataset, _, _, _) => new BuiltInReplica(config, dataset!, device));
    }

    /// <remarks>The batch follows from the number of its step.</remarks>
    public override async Task<StepBatch> WriteBatchAsync(
        FileStream file,
        int step,
        IPastTrial trial,
        CancellationToken cancel
    )
    {
        var (config, dataset) = await trial.OpenDataAsync(step);
        return await Computation.RunAsync(() => TaskBatch.Write(file, config, dataset!, step), cancel);
    }

    public override ExportedFiles Export(
        TrainingConfig config,
        string checkpoint,
        CheckpointManifest manifest,
        string folder
    ) => new(ModelExport.Write(config, checkpoint, manifest, folder));

    public override IReadOnlyList<string> ExportOnServer(
        TrialSpec trial,
        string checkpoint,
        CheckpointManifest manifest,
        string folder
    )
    {
        var config = manifest.KeepPreparation(TrainingConfig.Parse(trial));
        return Export(config, checkpoint, manifest, folder).Files;
    }

    internal override double EstimateStepSeconds(Replica replica, IEnumerable<double> measured) => measured.Average();

    /// <summary>Counts the images of a sweep with epochs, and checks it with the steps that follow.</summary>
    private CheckedSweep CountImages(CheckedSweep sweep, ICheckHost host)
    {
        var trial = CheckedTrials.Select(sweep.Resolved).First();
        try
        {
            var images = OpenTrainingImages(TrainingConfig.Parse(trial).LocateFiles(host.LocateTrusted));
            sweep = sweep.WithLoader(new() { Examples = BatchSource.For(images).Count });
            return sweep.With(SweepSpecRules.Check(sweep.Resolved), []);
        }
        catch (DatasetException e)
        {
            var errors =
                from error in EpochFields.CheckCounted(sweep.Spec)
                select new Violation(error.Field, $"{error.Description}. Here: {e.Message.Split('\n')[0]}");
            return sweep.With(errors, []);
        }
    }
}
