using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Platform;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Children;

/// <summary>The place where a user's step runs: a device of this machine, and the owner of the child process.</summary>
/// <param name="HardwareClass">The device's class for steps in Python.</param>
public sealed record ChildHost(string HardwareClass)
{
    /// <summary>UUID of the GPU. Null for a CPU thread.</summary>
    public Guid? Gpu { get; init; }

    /// <summary>The GPUs of all shards in their order, if the child sees them as under torchrun. Null if it only sees its own.</summary>
    public IReadOnlyList<Guid>? ShardGpus { get; init; }

    /// <summary>True if a child without a <see cref="Gpu"/> still sees those of this process, as the user's own Python would.</summary>
    public bool SeesAllGpus { get; init; }

    public string Python { get; init; } = ChildEnvironment.Python;

    /// <summary>Null if the child uses the temporary folder of this process.</summary>
    public ScratchFolder? Scratch { get; init; }

    /// <summary>The child's value of <see cref="CpuInstructions.Variable"/>. A child that trains must have that of its process.</summary>
    public string? Instructions { get; init; } = CpuInstructions.Wanted;

    /// <summary>The <c>num_workers</c> for a Dataset without a DataLoader. Null for the default. A checkpoint has its own number, which counts instead.</summary>
    public int? DataloaderWorkers { get; init; }

    /// <summary>The results folder, near which a step without a sweep finds its moved project. Null if there is none.</summary>
    public string? Results { get; init; }

    /// <summary>The name of the child in error messages.</summary>
    public string Title { get; init; } = "the loop's Python process";

    /// <summary>Called on a background thread with each line that the child or its loaders print.</summary>
    public Action<string> Printed { get; init; } = _ => { };

    /// <summary>Called on any thread with the warning on unsaved state. A later one replaces an earlier one.</summary>
    public Action<string> FoundCarriedState { get; init; } = _ => { };

    /// <summary>Called before a checkpoint with the files that the loop has opened during its training, if they have changed.</summary>
    public Action<IReadOnlyList<StepRead>> FoundReads { get; init; } = _ => { };

    /// <summary>Called on any thread with each new one of a child's <see cref="Reply{TAnswer}.Warnings"/>.</summary>
    public Action<string> Warned { get; init; } = _ => { };

    /// <summary>
    /// Called on a background thread with a warning that can't wait for a reply, for example because the child hangs. Null to pass it to
    /// <see cref="Printed"/>.
    /// </summary>
    public Action<string>? Alerted { get; init; }

    /// <summary>Gets each message before the child does. Null to keep none.</summary>
    public StepRecording? Recording { get; init; }

    /// <summary>Called before a child's first message. Its result, if any, is disposed after that child has ended.</summary>
    public Func<IDisposable?> Occupy { get; init; } = () => null;

    /// <summary>Cancelling it kills the child, which ends any wait for it with <see cref="ChildFault.Crash"/>.</summary>
    public CancellationToken Kill { get; init; }

    /// <summary>Null if nobody watches for hangs.</summary>
    public ChildMonitor? Monitor { get; init; }

    /// <summary>Null if the child shares no copies with other workers.</summary>
    public SharedCopies? Copies { get; init; }

    public FileUse FileUse { get; init; } = FileUse.Check;

    /// <summary>The folder of the trial that the child trains. Null if it trains none.</summary>
    public TrialFolders? Trial { get; init; }

    /// <summary>Opens or creates a file in the folder of the <see cref="Trial"/>. Returns null if it can't be written.</summary>
    public Func<string, SafeFileHandle?> OpenTrialFile { get; init; } = _ => null;

    public HostedShards Shards { get; init; }

    public ChildDevice Device => Gpu is null ? ChildDevice.Cpu : ChildDevice.Cuda;

    /// <summary>The child's value of CUDA_VISIBLE_DEVICES.</summary>
    internal string VisibleGpus => Gpu is { } own ? string.Join(',', (ShardGpus ?? [own]).Select(GpuNames.Of)) : "";

    /// <summary>The number of the child's GPU among the <see cref="VisibleGpus"/>.</summary>
    internal int GpuNumber => ShardGpus?.TakeWhile(gpu => gpu != Gpu).Count() ?? 0;

    /// <summary>Returns the value of <see cref="DataloaderWorkers"/>. It changes the weights, so it never follows the machine.</summary>
    public static int? ReadDataloaderWorkers(Resources? resources) =>
        resources is { HasDataloaderWorkers: true } ? resources.DataloaderWorkers : null;
}
