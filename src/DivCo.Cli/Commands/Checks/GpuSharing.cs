using DivCo.Api.V1;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary>The resources that limit how many trials of a built-in task share a GPU.</summary>
/// <param name="Trials">Number of trials that may train at the same time.</param>
/// <param name="FreeGpuBytes">Free memory of the fullest GPU.</param>
internal sealed record SharingRoom(int Trials, int Gpus, long FreeGpuBytes, int Cores, long HostBytes)
{
    /// <summary>The trials plan for half of the memory. Evaluations need more than steps, and other programs may come.</summary>
    private const int Margin = 2;

    /// <summary>On an H200, 8 small trials together are 2.25 times as fast as one, and 16 only 2.28 times.</summary>
    private const int MostOnGpu = 8;

    /// <summary>Returns the number of devices on all GPUs together, at least one for each.</summary>
    /// <param name="gpuBytes">The memory that the largest trial needs on its GPU.</param>
    /// <param name="hostBytes">The memory that it needs on the host.</param>
    public int CountDevices(long gpuBytes, long hostBytes)
    {
        var onGpu = Math.Min(MostOnGpu, FreeGpuBytes / (Margin * gpuBytes));

        // Each trial needs a core, which prepares its inputs and checkpoints.
        long[] limits = [Trials, Gpus * onGpu, Cores, HostBytes / Math.Max(1, Margin * hostBytes)];
        return (int)Math.Clamp(limits.Min(), Gpus, DeviceChoice.MaxDevices);
    }
}

/// <summary>
/// The plan to train several trials of a search on each GPU. The kernels of a small trial leave most of the GPU idle.
/// The plan only holds for the server's first process. A lack of memory ends that process, and the trials then go on with a GPU each.
/// </summary>
internal sealed class GpuSharing(DeviceChoice gpus, int devices, Terminal terminal)
{
    private int _starts;

    /// <summary>Measures a sweep's largest trial, and decides. Null if each trial should have its own GPU.</summary>
    /// <param name="spec">Output of <see cref="DeviceAssignment.Complete"/>.</param>
    /// <param name="gpus">The devices of the server, with one on each GPU.</param>
    public static async Task<GpuSharing?> PlanAsync(
        SweepSpec spec,
        DeviceChoice gpus,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        if (TrainingHalf.Of(spec).EstimateLargest(spec) is not { } least)
        {
            return null;
        }

        var (gpu, free) = LocalMachine
            .ListGpus(gpus)
            .Select(one => (Gpu: one, Free: one.MemoryBytes - one.ReadTakenBytes()))
            .MinBy(one => one.Free);
        var room = new SharingRoom(
            DeviceAssignment.CountConcurrent(spec),
            gpus.Count,
            free,
            Environment.ProcessorCount,
            HostMemory.Bytes
        );
        if (
            WorkerCount.FindLeast(spec.Resources) > 1
            || room.CountDevices(least.GpuBytes, least.HostBytes) == gpus.Count
        )
        {
            return null;
        }

        if (await GpuMemoryProbe.MeasureAsync(least.Trial, gpu, terminal, cancel) is not { } bytes)
        {
            return null;
        }

        var devices = room.CountDevices(bytes, least.HostBytes);
        if (devices == gpus.Count)
        {
            return null;
        }

        terminal.WriteInfo(
            $"{devices} trials at a time share {CountText.Format(gpus.Count, "GPU")}, because the largest needs only {bytes >> 20} MiB; "
                + $"that doesn't change their weights, and --devices {gpus} gives each its own"
        );
        return new(gpus, devices, terminal);
    }

    /// <summary>Returns the devices for the next start of the server.</summary>
    /// <param name="chosen">The GPUs for that start. They differ from the plan's if one has failed its test.</param>
    public DeviceChoice ChooseForNextStart(DeviceChoice chosen)
    {
        _starts++;
        if (_starts == 1 && chosen.Gpus.Order().SequenceEqual(gpus.Gpus.Order()))
        {
            return chosen.Take(devices);
        }

        if (_starts <= 2)
        {
            terminal.WriteInfo("from now on, each trial has its own GPU");
        }

        return chosen;
    }
}
