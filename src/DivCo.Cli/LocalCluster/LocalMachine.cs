using DivCo.Cli.Output;
using DivCo.Cluster.Results;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.LocalCluster;

/// <summary>Finds the devices of this machine.</summary>
internal static class LocalMachine
{
    private static readonly TimeSpan _timeout = TimeSpan.FromMinutes(1);

    /// <summary>Returns false if a choice surely selects no GPU. Doesn't start the driver.</summary>
    public static bool MayUseGpus(DeviceChoice choice) =>
        choice.DependsOnGpus && (choice.NeedsGpus || GpuDriver.SeemsInstalled);

    /// <summary>
    /// Returns the devices that a choice such as <c>gpu</c> selects on this machine. Looks for libtorch only if the choice may include GPUs.
    /// </summary>
    /// <exception cref="CommandException">The choice requires GPUs that are missing or can't be used. The message says why.</exception>
    public static async Task<DeviceChoice> ResolveDevicesAsync(
        DeviceChoice choice,
        Terminal terminal,
        CancellationToken cancel,
        TrialRuntime runtime = TrialRuntime.Libtorch
    )
    {
        if (!MayUseGpus(choice))
        {
            return choice.Resolve(0, Environment.ProcessorCount);
        }

        var (devices, unused, error) = await FindAsync(choice, cancel, runtime);
        if (error is not null && choice.NeedsGpus)
        {
            throw new CommandException(ExitCode.Usage, $"--devices {choice}: {error}");
        }

        if ((error ?? unused) is { } reason)
        {
            terminal.WriteInfo($"using the CPU instead of GPUs: {reason}");
        }

        var gpus = devices.Select(device => device.Gpu?.Number).OfType<int>().ToList();
        return gpus.Count > 0 ? DeviceChoice.Cuda(gpus) : choice.Resolve(0, Environment.ProcessorCount);
    }

    /// <summary>Like <see cref="ResolveDevicesAsync"/>, but also checks that servers on this machine can train the sweep.</summary>
    /// <exception cref="CommandException">The GPUs can't be used, or a built-in task has no libtorch.</exception>
    public static async Task<DeviceChoice> ResolveForServersAsync(
        DeviceChoice choice,
        TrialRuntime runtime,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        if (!choice.IsSimulated && TrainingHalf.Of(runtime).FindProblem() is { } problem)
        {
            throw new CommandException(ExitCode.Usage, problem);
        }

        return await ResolveDevicesAsync(choice, terminal, cancel, runtime);
    }

    /// <summary>Returns the first device of a choice, for a command that computes by itself. With <c>all</c>, that's a GPU if there is one.</summary>
    /// <exception cref="CommandException">The choice requires GPUs that are missing or can't be used.</exception>
    /// <exception cref="TorchUnusableException">libtorch can't be loaded, or can't use the GPU.</exception>
    public static async Task<LibtorchDevice> OpenDeviceAsync(
        DeviceChoice choice,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        var first = (await ResolveDevicesAsync(choice, terminal, cancel)).Take(1);
        return await Computation.RunAsync(
            () => LibtorchDevice.Open(TrainingHalf.BuiltIn.FindDevices(first).Devices[0].Gpu),
            cancel
        );
    }

    /// <summary>Returns the first of some resolved devices. Null for the CPU.</summary>
    public static Gpu? FindFirstGpu(DeviceChoice devices, TrialRuntime runtime) =>
        TrainingHalf.Of(runtime).FindDevices(devices.Take(1)).Devices[0].Gpu;

    /// <summary>Opens the first of some resolved devices for training.</summary>
    public static Task<OpenedDevice> OpenFirstAsync(
        DeviceChoice devices,
        TrialRuntime runtime,
        CancellationToken cancel
    ) => Computation.RunAsync(() => TrainingHalf.Of(runtime).Open(FindFirstGpu(devices, runtime)), cancel);

    /// <summary>
    /// Chooses the GPUs for the next start of a server that needs only some of this machine's. It prefers free ones.
    /// All are of the same kind as those that the server has had, so its trials can continue. If too few are usable, the server gets
    /// all of that kind, and takes those that become usable first.
    /// </summary>
    /// <param name="broken">The GPUs that have failed their test.</param>
    /// <param name="used">The GPUs of each earlier start. A server restarts after a failure, so it prefers others.</param>
    public static DeviceChoice ChooseAgain(
        DeviceChoice before,
        ResultsLayout results,
        IReadOnlyCollection<Gpu> broken,
        IReadOnlyCollection<Gpu> used
    )
    {
        var gpus = GpuDriver.Start([]).Gpus;
        var reserved = ListReserved(results);
        var kinds = ListGpus(before).Select(gpu => gpu.Hardware);
        return DeviceChoice.Cuda(kinds.CountBy(kind => kind).SelectMany(kind => Choose(kind.Key, kind.Value)));

        IEnumerable<int> Choose(string kind, int count)
        {
            var alike = gpus.Where(gpu => gpu.Hardware == kind).ToList();
            List<int> usable =
            [
                .. from gpu in Rank(alike, results)
                where !broken.Contains(gpu) && gpu.ExplainFull(gpu.ReadTakenBytes()) is null
                orderby reserved.Contains(gpu.Id), used.Count(gpu.Equals)
                select gpu.Number,
            ];
            return usable.Count >= count ? usable.Take(count) : alike.Select(gpu => gpu.Number);
        }
    }

    /// <summary>Sorts GPUs so that those that no other run has reserved come first, then by their taken memory.</summary>
    public static List<Gpu> Rank(IEnumerable<Gpu> gpus, ResultsLayout results)
    {
        var reserved = ListReserved(results);
        return [.. gpus.OrderBy(gpu => reserved.Contains(gpu.Id)).ThenBy(gpu => gpu.ReadTakenBytes())];
    }

    /// <summary>Returns the GPUs among some resolved devices. Only starts the driver if there are any.</summary>
    public static IEnumerable<Gpu> ListGpus(DeviceChoice devices) =>
        devices.Gpus.Select(number => GpuDriver.Start([]).Gpus.Single(gpu => gpu.Number == number));

    /// <summary>Returns the GPUs on which the runs of other processes train. They may not hold any memory yet.</summary>
    public static HashSet<Guid> ListReserved(ResultsLayout results) =>
        [.. RunFolder.ListAlive(results).Where(run => run.Pid != Environment.ProcessId).SelectMany(run => run.Gpus)];

    /// <summary>Leaves out the reserved GPUs of each kind of which a trial finds enough others. A trial can only continue on its own kind.</summary>
    public static DeviceChoice AvoidReserved(IReadOnlyList<Gpu> gpus, IReadOnlySet<Guid> reserved, int workers) =>
        DeviceChoice.Cuda(
            from gpu in gpus
            let free = gpus.Count(other => other.Hardware == gpu.Hardware && !reserved.Contains(other.Id))
            where free < workers || !reserved.Contains(gpu.Id)
            select gpu.Number
        );

    /// <summary>Finds the devices of a choice, and prints nothing.</summary>
    public static async Task<FoundDevices> FindAsync(
        DeviceChoice choice,
        CancellationToken cancel,
        TrialRuntime runtime = TrialRuntime.Libtorch
    )
    {
        try
        {
            return await Task.Run(() => TrainingHalf.Of(runtime).FindDevices(choice), cancel)
                .WaitAsync(_timeout, cancel);
        }
        catch (TimeoutException)
        {
            return FoundDevices.None(
                $"the GPU driver did not answer within {_timeout.TotalSeconds} s; check it with nvidia-smi"
            );
        }
    }
}
