using System.Diagnostics;
using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Engine.Training;
using DivCo.Images;
using DivCo.Loops;
using DivCo.Platform;
using DivCo.Sweeps.Settings;

namespace DivCo.Workers;

/// <summary>The user's Python, whose children train a step.</summary>
public sealed class LoopHalf : TrainingHalf
{
    public override bool OccupiesIdleGpus => false;

    public override bool HasSlowCheck => true;

    public override void PrepareServer(ProcessStartInfo start)
    {
        start.ArgumentList.Add(ServerCommand.PythonOnly);
        ForkServer.Prepare(CpuInstructions.Wanted)?.Lend(start);
    }

    public override Task<GpuTestFailure?> TestAsync(Gpu gpu, TimeSpan limit, CancellationToken cancel) =>
        Task.Run(() => GpuTest.RunInPython(gpu, limit, cancel), cancel);

    public override OpenedDevice Open(Gpu? gpu) => Open(gpu, HostedShards.All);

    public override OpenedDevice OpenToMeasure(Gpu? gpu) => Open(gpu, HostedShards.First);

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
                SparesFiles = true,
                Kill = cancel,
            };
            return new PythonReplica(config, host, cancel);
        }
    }
}
