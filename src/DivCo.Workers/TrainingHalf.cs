using System.Diagnostics;
using DivCo.Sweeps.Settings;

namespace DivCo.Workers;

/// <summary>A <see cref="TrialRuntime"/> on this machine, for commands that start servers or compute steps themselves.</summary>
public abstract class TrainingHalf
{
    /// <summary>True if a server takes memory even on GPUs that it doesn't use. It then gets only as many as its sweep needs.</summary>
    public abstract bool OccupiesIdleGpus { get; }

    /// <summary>True if the check of a sweep takes so long that its servers should start meanwhile.</summary>
    public virtual bool HasSlowCheck => false;

    public static TrainingHalf Of(TrialRuntime runtime) =>
        runtime switch
        {
            TrialRuntime.Python => new LoopHalf(),
            TrialRuntime.Libtorch => new BuiltInHalf(),
        };

    public static TrainingHalf Of(TrainingWay way) => Of(way.Runtime);

    /// <summary>Returns why servers couldn't train with this runtime. Null if no reason is known.</summary>
    public virtual string? FindProblem() => null;

    /// <summary>Completes the command that starts a server.</summary>
    public virtual void PrepareServer(ProcessStartInfo start) { }

    /// <summary>Refuses a trial that is known not to fit into memory.</summary>
    /// <param name="gpu">Null for the CPU.</param>
    public virtual void CheckMemory(TrainingConfig config, Gpu? gpu) { }

    /// <summary>Tests a GPU in another process. Returns the failure, or null if the GPU works.</summary>
    public abstract Task<GpuTestFailure?> TestAsync(Gpu gpu, TimeSpan limit, CancellationToken cancel);

    /// <summary>Opens a device. This process may keep some of a GPU's memory afterwards.</summary>
    /// <param name="gpu">Null for the CPU.</param>
    public abstract OpenedDevice Open(Gpu? gpu);

    /// <summary>Like <see cref="Open"/>, for replicas that only show what a step costs.</summary>
    public virtual OpenedDevice OpenToMeasure(Gpu? gpu) => Open(gpu);
}
