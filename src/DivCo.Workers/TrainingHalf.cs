using System.Diagnostics;
using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;

namespace DivCo.Workers;

/// <summary>
/// One of divco's two halves: the built-in tasks, or users' loops. Servers and commands see neither of them. They check sweeps, open replicas and
/// export checkpoints through this class, and its two subclasses have what only one half can do.
/// </summary>
public abstract class TrainingHalf
{
    public static TrainingHalf BuiltIn { get; } = new BuiltInHalf();

    public static TrainingHalf Loop { get; } = new LoopHalf();

    /// <summary>True if a server takes memory even on GPUs that it doesn't use. It then gets only as many as its sweep needs.</summary>
    public abstract bool OccupiesIdleGpus { get; }

    /// <summary>True if the check of a sweep takes so long that its servers should start meanwhile.</summary>
    public virtual bool HasSlowCheck => false;

    public static TrainingHalf Of(TrialRuntime runtime) =>
        runtime switch
        {
            TrialRuntime.Python => Loop,
            TrialRuntime.Libtorch => BuiltIn,
        };

    public static TrainingHalf Of(TrainingWay way) => Of(way.Runtime);

    public static TrainingHalf Of(SweepSpec? spec) => Of(TrainingWay.Of(spec));

    public static TrainingHalf Of(TrialSpec? trial) => Of(TrainingWay.Of(trial));

    /// <summary>Returns why servers on this machine couldn't train. Null if no reason is known.</summary>
    public virtual string? FindProblem() => null;

    /// <summary>Restarts this process if it needs variables that only take effect at a start.</summary>
    public virtual void PrepareProcess() { }

    /// <summary>Starts in the background what a check would have to wait for.</summary>
    /// <param name="instructions">See <see cref="ChildHost.Instructions"/>.</param>
    public virtual void PrepareCheck(string? instructions) { }

    /// <summary>Completes the command that starts a server.</summary>
    public virtual void PrepareServer(ProcessStartInfo start) { }

    /// <summary>Finds the devices of this machine that the user chose with --devices.</summary>
    public abstract FoundDevices FindDevices(DeviceChoice choice);

    /// <summary>Tests a GPU in another process. Returns the failure, or null if the GPU works.</summary>
    public abstract Task<GpuTestFailure?> TestAsync(Gpu gpu, TimeSpan limit, CancellationToken cancel);

    /// <summary>Checks a sweep's code as a worker on this machine will run it.</summary>
    public abstract Task<CheckedSweep> CheckAsync(CheckedSweep sweep, ICheckHost host, CancellationToken cancel);

    /// <summary>Like <see cref="CheckAsync"/> for a sweep that another machine will train. It only finds out what the sweep must store.</summary>
    public abstract Task<CheckedSweep> ObserveAsync(CheckedSweep sweep, ICheckHost host, CancellationToken cancel);

    /// <summary>Runs what <see cref="CheckAsync"/> leaves to a server's admission of the sweep.</summary>
    public virtual CheckedSweep Probe(CheckedSweep sweep) => sweep;

    /// <summary>Returns the error for an extension that turns a single training into a search whose trials nothing could rank. Otherwise null.</summary>
    public virtual string? CheckNewSearch(ResolvedSpec asked, SweepSpec stored) => null;

    /// <summary>Returns the least memory of a sweep's largest trial. Null if its settings don't show that.</summary>
    /// <exception cref="TrainingConfigException">A network has more weights than any device can train.</exception>
    public virtual MemoryNeed? EstimateLargest(SweepSpec complete) => null;

    /// <summary>Returns true if a call's observations are enough to notice changed data.</summary>
    public abstract bool CanCompareData(StepObservations? observed);

    /// <summary>Returns what a call has compared with an earlier one, such as "all of the data".</summary>
    public abstract string DescribeComparedData(StepObservations? observed, StepObservations? earlier);

    /// <summary>Returns a trial's settings with the paths of the code that it trains.</summary>
    /// <param name="sweep">The folder with the files that this code has read.</param>
    /// <param name="requireBundle">Returns the path of the trial's bundle, if the user trusts it.</param>
    public virtual TrainingConfig LocateCode(TrainingConfig config, SweepFolder sweep, Func<string> requireBundle) =>
        config;

    /// <summary>Opens the images that a replica needs. Null if the trial's code reads its data itself.</summary>
    /// <exception cref="DatasetException">This machine doesn't have them, or they are damaged.</exception>
    public abstract Dataset? OpenTrainingImages(TrainingConfig config);

    /// <summary>Refuses a trial whose settings show that it doesn't fit into memory.</summary>
    /// <param name="gpuBytes">The memory of the GPU. Null for the CPU.</param>
    /// <param name="workers">The number of the trial's workers on this machine.</param>
    public virtual void CheckMemory(TrainingConfig config, long? gpuBytes, int workers = 1) { }

    /// <summary>Opens a device on which a command trains without a server. This process may keep some of a GPU's memory afterwards.</summary>
    /// <param name="gpu">Null for the CPU.</param>
    public abstract OpenedDevice Open(Gpu? gpu);

    /// <summary>Writes the batch of one step to a file.</summary>
    public abstract Task<StepBatch> WriteBatchAsync(
        FileStream file,
        int step,
        IPastTrial trial,
        CancellationToken cancel
    );

    /// <summary>Returns the state in a checkpoint that needs the same trust as code. Null if it has none.</summary>
    public virtual CodeInput? FindState(string checkpoint) => null;

    /// <summary>Returns why a checkpoint's weights aren't those that its trial has measured. Null if they are.</summary>
    /// <exception cref="CheckpointException">The checkpoint is damaged.</exception>
    public virtual string? FindMismatch(string checkpoint, CheckpointManifest manifest) => null;

    /// <summary>Writes a checkpoint's networks to an existing folder, in formats that users of PyTorch or TorchSharp can load.</summary>
    public abstract ExportedFiles Export(
        TrainingConfig config,
        string checkpoint,
        CheckpointManifest manifest,
        string folder
    );

    /// <summary>Like <see cref="Export"/> on a server. Returns the files' names, or null if only the command can export the checkpoint.</summary>
    public virtual IReadOnlyList<string>? ExportOnServer(
        TrialSpec trial,
        string checkpoint,
        CheckpointManifest manifest,
        string folder
    ) => null;

    /// <summary>Like <see cref="Open"/>, for replicas that only show what a step costs.</summary>
    internal virtual OpenedDevice OpenToMeasure(Gpu? gpu) => Open(gpu);

    /// <summary>Returns the seconds of a trial's step, from those that a replica of <see cref="OpenToMeasure"/> has taken.</summary>
    internal abstract double EstimateStepSeconds(Replica replica, IEnumerable<double> measured);
}
