using DivCo.Cluster.Options;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Devices;

/// <summary>One device as its silo announces it.</summary>
/// <param name="Id">Id such as silo-a/cpu0. Also the key of its worker grain.</param>
/// <param name="Silo">Name of the silo that has the device.</param>
/// <param name="HardwareClass">Devices of one hardware class compute equal results bit for bit. A trial uses devices of only one class. This is the class for the built-in tasks; it's empty if the device can't train them.</param>
/// <param name="Exchange">Address at which the silo receives gradients.</param>
/// <param name="Incarnation">Random id of the silo's process, which changes with every restart. A device that restarts alone gets a suffix.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record Device(string Id, string Silo, string HardwareClass, Uri Exchange, string Incarnation)
{
    private const char RestartMark = '+';

    /// <summary>The group of the device's server.</summary>
    public string Group { get; init; } = ServerSettings.DefaultGroup;

    /// <summary>The machine of the device's server.</summary>
    public string Node { get; init; } = "";

    /// <summary>Model of the GPU or of the processor.</summary>
    public string Model { get; init; } = "";

    /// <summary>Memory of the GPU, or of the machine for a CPU thread. 0 if unknown.</summary>
    public long MemoryBytes { get; init; }

    /// <summary>Newest CUDA version that the GPU's driver supports. Empty for a CPU thread.</summary>
    public string Driver { get; init; } = "";

    public string Libtorch { get; init; } = "";

    /// <summary>The hardware class for trials whose step runs in Python. Empty while the device <see cref="IsUntested"/>.</summary>
    public string StepHardwareClass { get; init; } = "";

    /// <summary>Why the device's server can't train the built-in tasks, and what to do. Null if it can.</summary>
    public string? WithoutLibtorch { get; init; }

    /// <summary>Null if the device is usable. A silo only announces the device's own cordon, and the pool adds the others.</summary>
    public Cordon? Cordon { get; init; }

    /// <summary>True if the silo's process hasn't tested the device with success. It's then cordoned, and has no hardware class.</summary>
    public bool IsUntested { get; init; }

    /// <summary>Memory of the GPU that other programs hold. 0 if they hold little or none.</summary>
    public long TakenBytes { get; init; }

    /// <summary>Number of the server's earlier devices on the same GPU.</summary>
    public int PlaceOnGpu { get; init; }

    /// <summary>Number of CPU devices that the silo has. 0 for a GPU.</summary>
    public int SiloCores { get; init; }

    /// <summary>True if the device's server has <c>--idle-minutes</c>, so that it's worth moving its last trials away.</summary>
    public bool StopsWhenIdle { get; init; }

    /// <summary>Returns true if the device can serve a worker with so many threads.</summary>
    public bool Fits(int threads) => threads == 1 || threads <= SiloCores;

    /// <summary>Returns the hardware class for a runtime. Empty if the device lacks it.</summary>
    public string GetClass(TrialRuntime runtime) =>
        runtime switch
        {
            TrialRuntime.Python => StepHardwareClass,
            TrialRuntime.Libtorch => HardwareClass,
        };

    /// <summary>Returns why the device can't train with a runtime, and what to do. Null if it can.</summary>
    public string? FindLack(TrialRuntime runtime) =>
        runtime switch
        {
            TrialRuntime.Python => null,
            TrialRuntime.Libtorch => WithoutLibtorch,
        };

    /// <summary>Returns the device after a restart that leaves its process alone. Its workers have lost their states, and it needs a test.</summary>
    /// <param name="count">The number of such restarts in this process, including this one.</param>
    public Device Restart(int count) =>
        this with
        {
            Incarnation = $"{GetProcess()}{RestartMark}{count}",
            HardwareClass = "",
            StepHardwareClass = "",
            IsUntested = true,
        };

    /// <summary>Returns the random id of the silo's process.</summary>
    public string GetProcess() => Incarnation.Split(RestartMark)[0];

    /// <summary>Returns true for the same device in the same process. Its state changes from one announcement to the next, and doesn't count.</summary>
    public bool Equals(Device? other) =>
        other is not null && Id == other.Id && Incarnation == other.Incarnation && HardwareClass == other.HardwareClass;

    public override int GetHashCode() => HashCode.Combine(Id, Incarnation);

    internal Partition GetPartition(TrialRuntime runtime) => new(Group, GetClass(runtime));
}
