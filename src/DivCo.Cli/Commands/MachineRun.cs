using DivCo.Api.V1;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary><c>divco run</c> outside a job: chooses the devices of this machine, and starts their servers.</summary>
internal sealed class MachineRun(RunCommand run, RunServers servers, Terminal terminal, CancellationToken cancel)
{
    private readonly int _processes = run.Options.Processes;
    private readonly string? _usersInstructions = CpuInstructions.Wanted;

    /// <summary>The devices of each server. Empty until the servers begin to start.</summary>
    private IReadOnlyList<DeviceChoice> _devices = [];
    private DeviceChoice _machine = run.Options.Devices ?? DeviceChoice.All;

    public static async Task<ExitCode> RunAsync(RunCommand run, Terminal terminal, CancellationToken cancel)
    {
        await using var servers = new RunServers(run.Options.Results, terminal.WriteInfo, cancel);
        return await new MachineRun(run, servers, terminal, cancel).TrainAsync();
    }

    private async Task<ExitCode> TrainAsync()
    {
        if (!LocalMachine.MayUseGpus(_machine))
        {
            run.Instructions = CpuInstructions.Predict(hardwareClass: null);
        }

        var chosen = await run.PrepareAsync(CheckMachineAsync, StartEarlyAsync);
        var sweep = new ForegroundSweep(chosen, run.Amendment, run.Options, terminal, cancel);
        if (chosen.Finished is { } finished)
        {
            return await sweep.ShowFinishedAsync(finished);
        }

        await servers.Folder.ReserveSweepAsync(chosen.Id, terminal.WriteInfo, cancel);
        await EnsureServersAsync(chosen);
        DescribeDevices(chosen.Id, Plan(chosen.Resolved), _devices);
        return await sweep.TrainAsync(await servers.UseAsync(), servers.Folder);
    }

    /// <exception cref="CommandException">There are too few devices.</exception>
    private async Task CheckMachineAsync(SweepSpec complete)
    {
        _machine = await LocalMachine.ResolveForServersAsync(
            _machine,
            TrainingWay.Of(complete).Runtime,
            terminal,
            cancel
        );
        RunCommand.CheckCores(complete, [_machine]);
        var devices = AssignDevices(complete, _machine);
        RunCommand.CheckDevices(complete, devices, $"--processes {_processes} --devices {devices[0]}");
    }

    /// <summary>Starts the servers during the check of a step, if that check can't change their settings.</summary>
    private async Task StartEarlyAsync(ResolvedSpec spec, RecordedSweep? earlier)
    {
        // To a server, the check would look like another program that fills its GPU.
        if (_machine.Gpus.Count > 0)
        {
            return;
        }

        // A proof can only be compared with the instructions that have made it. Checkpoints choose those of the servers.
        run.Instructions = CpuInstructions.Predict(earlier?.Call.Step?.HardwareClass);
        if (earlier is null && spec.Complete.Trial is not { HasStartFrom: true })
        {
            CpuInstructions.Select(hardwareClass: null);
            await StartServersAsync(spec);
        }
    }

    /// <summary>Starts the servers, unless they already run with the instructions that the sweep's checkpoints need.</summary>
    private async Task EnsureServersAsync(ChosenSweep chosen)
    {
        var early = CpuInstructions.Wanted;
        if (servers.HasBegun)
        {
            // The early choice was only a guess, and must not pass for the user's.
            Environment.SetEnvironmentVariable(CpuInstructions.Variable, _usersInstructions);
        }

        var continued = servers.Folder.Layout.GetSweep(chosen.Id);
        if (
            _machine.Gpus.Count == 0
            && CpuInstructions.Select(CheckpointFolder.FindHardwareClass(continued)) is { } reason
        )
        {
            terminal.WriteDetail(reason);
        }

        if (!servers.HasBegun || CpuInstructions.Wanted != early)
        {
            await StartServersAsync(chosen.Resolved);
        }
    }

    private SweepSpec Plan(ResolvedSpec spec) => DeviceAssignment.Complete(run.Amendment?.Planned ?? spec);

    private async Task StartServersAsync(ResolvedSpec spec)
    {
        var folder = servers.Folder;
        var planned = Plan(spec);
        var devices = folder.ReserveDevices(
            () => ChooseDevices(planned),
            DeviceAssignment.CountUsable(planned, _machine.Count),
            cancel
        );
        _devices = devices;
        var sharing = MayShareGpus ? await GpuSharing.PlanAsync(planned, devices[0], terminal, cancel) : null;
        List<Gpu> used = [];
        var options = devices.Select(
            (each, i) =>
                run.CreateServer(folder, $"silo-{i}", $"{each}", i == 0) with
                {
                    Code = SweepCode.Of(spec.Complete).Add(run.Amendment?.Planned.Complete),
                    ChooseDevices = () => ChooseForNextStart(each),
                }
        );
        await servers.BeginAsync([.. options]);

        DeviceChoice ChooseForNextStart(DeviceChoice usual)
        {
            var chosen = ChoosesAtEachStart(planned) ? ChooseGpusAgain() : usual;
            return sharing?.ChooseForNextStart(chosen) ?? chosen;
        }

        DeviceChoice ChooseGpusAgain()
        {
            var chosen = ChooseGpus(AssignFree(planned)[0], folder, used);
            used.AddRange(LocalMachine.ListGpus(chosen));
            if (!chosen.Gpus.SequenceEqual(devices[0].Gpus))
            {
                terminal.WriteInfo($"the server starts with {chosen} instead of {devices[0]}");
            }

            return chosen;
        }
    }

    private bool ChoosesGpus => _machine.Gpus.Count > 0 && run.Options.Devices is null;

    /// <summary>True on GPUs, unless the user has listed the devices or the processes.</summary>
    private bool MayShareGpus =>
        _machine.Gpus.Count > 0 && run.Options.Devices is not { IsDefinite: true } && _processes == 1;

    /// <summary>Returns true if the server only gets the GPUs that it needs, so that it may need others after a fault.</summary>
    private bool ChoosesAtEachStart(SweepSpec planned) =>
        ChoosesGpus && _processes == 1 && TrainingHalf.Of(planned).OccupiesIdleGpus;

    private IReadOnlyList<DeviceChoice> ChooseDevices(SweepSpec planned)
    {
        var assigned = AssignFree(planned);
        return ChoosesAtEachStart(planned)
            ? [LocalMachine.ChooseAgain(assigned[0], servers.Folder.Layout, broken: [], used: [])]
            : assigned;
    }

    /// <summary>Like <see cref="AssignDevices"/>, but avoids the GPUs of other runs.</summary>
    private IReadOnlyList<DeviceChoice> AssignFree(SweepSpec planned)
    {
        var reserved = LocalMachine.ListReserved(servers.Folder.Layout);
        var free = ChoosesGpus
            ? LocalMachine.AvoidReserved(
                [.. LocalMachine.ListGpus(_machine)],
                reserved,
                WorkerCount.FindLeast(planned.Resources)
            )
            : _machine;
        return AssignDevices(planned, free);
    }

    /// <summary>Prints where the sweep trains, and how to use the cores or GPUs that stay idle.</summary>
    private void DescribeDevices(string id, SweepSpec planned, IReadOnlyList<DeviceChoice> devices)
    {
        var choices = devices.Distinct().ToList();
        var suffix = choices.Count == 1 && _processes > 1 ? " each" : "";
        var processes = _processes > 1 ? $"{_processes} processes with " : "";
        var folder = Display.FormatPath(servers.Folder.Layout.GetSweep(id).Root);
        terminal.WriteInfo($"training {id} on {processes}{string.Join(" and ", choices)}{suffix}; results in {folder}");

        var isDefinite = run.Options.Devices is { IsDefinite: true };
        if (DeviceAssignment.ExplainIdle(planned, isDefinite ? devices : [_machine]) is { } idle)
        {
            terminal.WriteInfo(idle);
        }
    }

    /// <summary>
    /// Returns the devices of each process. If the user didn't name any devices, divides those of this machine among the processes, but only as many
    /// as the sweep needs.
    /// </summary>
    private IReadOnlyList<DeviceChoice> AssignDevices(SweepSpec complete, DeviceChoice machine)
    {
        var given = run.Options.Devices;
        if (given is { IsDefinite: true })
        {
            return [.. Enumerable.Repeat(given, _processes)];
        }

        // Use all GPUs that the user asked for. Limit CPU devices to what the sweep needs, because even an idle CPU device has its own thread.
        // A step takes no memory on the GPUs that it doesn't use, and they replace those that fail.
        var areAllTaken =
            given is { DependsOnGpus: true }
            || (_processes == 1 && machine.Gpus.Count > 0 && !TrainingHalf.Of(complete).OccupiesIdleGpus);
        return DeviceAssignment.Assign(
            machine,
            areAllTaken ? machine.Count : DeviceAssignment.CountUsable(complete, machine.Count),
            _processes,
            WorkerCount.FindMostThreads(complete)
        );
    }

    /// <summary>Chooses GPUs, and replaces those that fail their test. The server can't do that, because it doesn't see the others.</summary>
    private DeviceChoice ChooseGpus(DeviceChoice before, ResultsFolder folder, List<Gpu> used)
    {
        List<Gpu> tested = [];
        List<Gpu> broken = [];
        while (true)
        {
            var chosen = folder.ReserveDevices(
                () => [LocalMachine.ChooseAgain(before, folder.Layout, broken, used)],
                before.Count,
                cancel
            )[0];
            var untested = LocalMachine.ListGpus(chosen).Except(tested).ToList();
            if (untested.Count == 0 || chosen.Count == _machine.Count)
            {
                return chosen;
            }

            tested.AddRange(untested);
            broken.AddRange(FindBroken(untested));
        }
    }

    private IEnumerable<Gpu> FindBroken(List<Gpu> gpus)
    {
        var tests = gpus.ConvertAll(gpu => GpuTest.RunAsync(gpu, GpuTest.LongestAtStart, cancel));
        foreach (var (gpu, failure) in gpus.Zip(Task.WhenAll(tests).GetAwaiter().GetResult()))
        {
            if (failure is not null)
            {
                terminal.WriteInfo($"not using cuda:{gpu.Number}: {failure.Message}");
                yield return gpu;
            }
        }
    }
}
