using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;

namespace DivCo.Workers;

/// <summary>The libtorch of this process, which trains the built-in tasks.</summary>
public sealed class BuiltInHalf : TrainingHalf
{
    public override bool OccupiesIdleGpus => true;

    public override string? FindProblem() => TorchInstallation.FindProblem();

    public override void CheckMemory(TrainingConfig config, Gpu? gpu) =>
        TrialMemory.Estimate(config).ThrowIfAbove(gpu?.MemoryBytes, HostMemory.Bytes);

    public override Task<GpuTestFailure?> TestAsync(Gpu gpu, TimeSpan limit, CancellationToken cancel) =>
        GpuTest.RunAsync(gpu, limit, cancel);

    public override OpenedDevice Open(Gpu? gpu)
    {
        var device = gpu?.Open() ?? ComputeDevice.Cpu;
        return new(device.HardwareClass, (config, dataset, _, _, _) => new BuiltInReplica(config, dataset!, device));
    }
}
