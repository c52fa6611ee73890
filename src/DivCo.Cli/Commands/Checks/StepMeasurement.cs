using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary>Measures the speed of a new sweep on a device of this machine.</summary>
internal static class StepMeasurement
{
    /// <summary>Returns the seconds of a step of the sweep's first trial. If the training fails, prints the reason and returns null.</summary>
    /// <param name="results">The results folder, which knows the GPUs of other runs. Null for the usual one.</param>
    public static async Task<double?> MeasureAsync(
        ResolvedSpec resolved,
        int seconds,
        string? results,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        var spec = resolved.Complete;
        var first = SearchMethods
            .Get(spec.Method)
            .Method.Next(
                SweepSpace.Create(spec),
                new SearchResults(spec.Seed, 0, [], []),
                new Draws(spec.Seed, 0, "search")
            );
        var trial = SweepDefaults.Resolve(spec, first.Parameters);
        var runtime = TrainingWay.Of(trial).Runtime;
        try
        {
            var (slots, _, error) = await LocalMachine.FindAsync(ChooseDevices(spec), cancel, runtime);
            if (slots.Count == 0)
            {
                throw new TorchUnusableException(error ?? "this machine has no device to train on");
            }

            var time = TimeSpan.FromSeconds(seconds);
            return await new CheckDevice(results, runtime, terminal, cancel).RunAsync(slots, (gpu, stop) =>
                StepTimer.Run(
                    trial,
                    spec.Resources,
                    time,
                    slots.First(slot => slot.Gpu == gpu),
                    BundleStore.LocateTrusted,
                    stop
                )
            );
        }
        catch (Exception e) when (Invocation.IsExpected(e))
        {
            Invocation.WriteErrors(e, terminal);
            return null;
        }
    }

    /// <summary>Trials with several threads only train on CPUs.</summary>
    private static DeviceChoice ChooseDevices(SweepSpec spec) =>
        WorkerCount.FindMostThreads(spec) > 1
            ? DeviceChoice.All.Resolve(gpus: 0, Environment.ProcessorCount)
            : DeviceChoice.All;
}
