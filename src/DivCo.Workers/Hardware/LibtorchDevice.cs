using DivCo.Platform;
using DivCo.Tasks.Torch;

namespace DivCo.Workers;

/// <summary>A GPU or the CPU, as the libtorch of this process has opened it for the built-in tasks.</summary>
public sealed class LibtorchDevice
{
    private LibtorchDevice(ComputeDevice compute) => Compute = compute;

    public bool IsCpu => Compute == ComputeDevice.Cpu;

    /// <inheritdoc cref="ComputeDevice.HardwareClass"/>
    public string HardwareClass => Compute.HardwareClass;

    /// <inheritdoc cref="ComputeDevice.HasRunShort"/>
    public bool HasRunShort => Compute.HasRunShort;

    /// <inheritdoc cref="ComputeDevice.OutOfMemory"/>
    public string? OutOfMemory => Compute.OutOfMemory;

    /// <inheritdoc cref="ComputeDevice.PeakBytes"/>
    public long PeakBytes => Compute.PeakBytes;

    internal ComputeDevice Compute { get; }

    /// <param name="gpu">Null for the CPU.</param>
    /// <exception cref="TorchUnusableException">The GPU doesn't compute correctly.</exception>
    public static LibtorchDevice Open(Gpu? gpu) =>
        new(
            gpu is null
                ? ComputeDevice.Cpu
                : ComputeDevice.OpenGpu(gpu.Number, gpu.Hardware, gpu.Index, new(gpu.Id, gpu.Children.Add))
        );

    /// <inheritdoc cref="ComputeDevice.NoteOutOfMemory"/>
    public string? NoteOutOfMemory(Exception error) => Compute.NoteOutOfMemory(error);

    /// <inheritdoc cref="DeviceFailure.FindLoss" path="/summary"/>
    public string? FindLoss() => DeviceFailure.FindLoss(Compute.ThrowIfLost);

    /// <summary>Returns why the device's copies are slower than they could be.</summary>
    /// <param name="hasPeers">True if its trial has other workers.</param>
    public IEnumerable<string> ListWarnings(bool hasPeers)
    {
        var warnings = hasPeers ? Compute.CopyWarnings : [];
        return Compute.PinWarning is { } unpinned ? warnings.Append(unpinned) : warnings;
    }

    public override string ToString() => $"{Compute}";
}
