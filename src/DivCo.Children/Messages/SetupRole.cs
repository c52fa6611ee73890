using System.Text.Json;
using DivCo.Sweeps.Settings;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Children;

/// <summary>The messages that give a child its other roles. <c>divco/_child/worker.py</c> answers them.</summary>
public static class SetupRole
{
    /// <summary>Prepares a new child for a step of a sweep.</summary>
    /// <param name="Reads">The inputs that the sweep's trials have read. The step gets their stored contents.</param>
    /// <param name="Results">A folder of the results, near which the child looks for a project that has moved.</param>
    /// <param name="Refusals">The errors for untrusted inputs, by name. The child raises one if it would need the stored content, or the working folder ".".</param>
    public sealed record Expect(
        IReadOnlyList<StepRead> Reads,
        string? Results,
        IReadOnlyDictionary<string, string> Refusals
    ) : ChildRequest, IReplayed;

    /// <summary>Tells a new child how it may treat the user's files.</summary>
    /// <param name="Ledgers">The texts that may list the trial's outputs, the newest first. A trial that resumes has one, even if it's empty.</param>
    /// <param name="Trial">The trial's folder, if the child trains it.</param>
    public sealed record ExpectFiles(FileUse Use, IReadOnlyList<string> Ledgers, string? Trial)
        : ChildRequest,
            IReplayed;

    /// <summary>Returns how the setup has treated the user's files.</summary>
    public sealed record InspectSetup : ChildRequest<InspectedSetup>;

    /// <summary>Returns the digest that each input of <see cref="Expect"/> has now, without running the bundle's code.</summary>
    public sealed record ReadAgain(SafeFileHandle BundleFile) : ChildRequest<IReadOnlyList<string>>;

    /// <summary>Makes a new child one of several shards. Its later requests may then have a <see cref="CollectiveCall"/>.</summary>
    /// <param name="WindowFile">The file through which the bytes of collectives pass.</param>
    /// <param name="SharesDevice">True if other shards take turns on its device.</param>
    public sealed record Join(SafeFileHandle WindowFile, int Shard, int Shards, bool SharesDevice)
        : ChildRequest,
            IReplayed;

    /// <summary>Creates a user's step.</summary>
    /// <param name="Arguments">The arguments of <c>main</c>, or of the LightningModule's class.</param>
    /// <param name="Steps">The trial's length, for Lightning's Trainer. Null if it has epochs, whose steps nobody may have counted yet.</param>
    /// <param name="Epochs">Null if the trial only has steps.</param>
    /// <param name="BatchRows">Number of rows in a shard's batch.</param>
    /// <param name="ReadsData">False to leave the data unopened. Such a child can't train.</param>
    /// <param name="DataloaderWorkers">The <c>num_workers</c> for a Dataset without a DataLoader. Null for the default.</param>
    /// <param name="TakesTurns">True if the trial's steps were computed from its epochs for shards that share one loader. Null if they weren't computed.</param>
    /// <param name="Rules">The <see cref="PythonStepConfig.Rules"/>. An older bundle lowers them to its own.</param>
    public sealed record Open(
        SafeFileHandle BundleFile,
        IReadOnlyDictionary<string, JsonElement> Arguments,
        ulong Seed,
        int? Steps,
        int? Epochs,
        int Shards,
        int BatchRows,
        int Threads,
        Precision Precision,
        bool IsExact,
        ChildDevice Device,
        bool ReadsData,
        int? DataloaderWorkers,
        bool? TakesTurns,
        int? CudnnWorkspaceMib,
        int Rules
    ) : ChildRequest<PythonStepDefinition>, IReplayed;

    /// <summary>Returns the files and environment variables that the step has read so far.</summary>
    public sealed record ListReads : ChildRequest<IReadOnlyList<StepRead>>;

    /// <summary>Returns the files that the loop's body and its validation have opened so far, without their texts.</summary>
    public sealed record ListLateReads : ChildRequest<IReadOnlyList<StepRead>>;

    /// <summary>Returns a checksum of all tensors of the step, also the frozen ones.</summary>
    public sealed record ChecksumTensors : ChildRequest<string>;

    /// <summary>Describes the step's libraries, and reads its data as far as that is quick.</summary>
    public sealed record Observe : ChildRequest<ObservedStep>;

    /// <summary>Gives a child with a step the <see cref="TrainingRole"/>, the <see cref="ChecksRole"/>, the <see cref="StateRole"/> and the <see cref="DatasetRole"/>.</summary>
    public sealed record Configure : ChildRequest, IReplayed;

    /// <summary>Gives a new child the <see cref="FeaturesRole"/>.</summary>
    /// <param name="File">The network's bundle or weights.</param>
    /// <param name="IsCode">True if the file is a bundle. Otherwise, nothing in it is ever run.</param>
    public sealed record OpenFeatures(SafeFileHandle File, bool IsCode, ChildDevice Device, int Channels)
        : ChildRequest;

    /// <summary>Gives a new child the <see cref="MetricRole"/>, on the CPU.</summary>
    /// <param name="File">Null for the built-in metric of this name.</param>
    /// <param name="IsCode">True if the file is a bundle. Otherwise, nothing in it is ever run.</param>
    public sealed record OpenMetric(SafeFileHandle? File, bool IsCode, string Name) : ChildRequest;

    /// <summary>Returns the child's Python and its PyTorch.</summary>
    /// <param name="Gpus">The number of GPUs that one trial could have.</param>
    public sealed record DescribePython(int Gpus) : ChildRequest<StepPython>;

    /// <summary>Imports a user's module, and packs it into the user's store. Such a child gets no other message.</summary>
    /// <param name="Step">The absolute path of a file or a module's name, a colon, and a name in it.</param>
    /// <param name="IsStep">False for a metric or a network for features.</param>
    /// <param name="HasArguments">True if the caller of <c>divco.run</c> has arguments on its command line.</param>
    /// <param name="Switches">The switches of that caller, as JSON. Null for PyTorch's defaults.</param>
    /// <param name="Folder">The folder in which the module works.</param>
    /// <param name="Store">The folder with all that the user trusts.</param>
    public sealed record Pack(
        string Step,
        bool IsStep,
        bool HasArguments,
        string? Switches,
        string Folder,
        string Store
    ) : ChildRequest<PackedCode>;

    /// <summary>Fails unless the GPU trains a tiny network. Such a child gets no other message.</summary>
    public sealed record TestGpu : ChildRequest;
}

/// <summary>The reason for which a child runs the user's code.</summary>
public enum FileUse
{
    /// <summary>It trains. Only the first setup of a trial may change existing files.</summary>
    Trial,

    /// <summary>It tries the code before the sweep is known.</summary>
    Check,

    /// <summary>It repeats what a trial has done, and must leave the files as they are.</summary>
    Visit,
}

/// <param name="MayBecomeFirst">True if it has seen and changed the files just as a trial's first setup would.</param>
public sealed record InspectedSetup(bool MayBecomeFirst);

/// <param name="Value">The module's name with the hash of its bundle. Null after an error.</param>
public sealed record PackedCode(string? Value = null, string? Error = null);

/// <param name="HasDeclaredData">True if the user has declared the files or the version of the data.</param>
public sealed record ObservedStep(
    IReadOnlyList<Observation> Items,
    IReadOnlyList<DataPart> Parts,
    int SampledRows,
    bool HasDeclaredData
);

/// <summary>The device of a child, by its name in PyTorch. A child sees at most one GPU.</summary>
public enum ChildDevice
{
    Cpu,
    Cuda,
}
