using System.CommandLine;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Cluster.Results;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Checkpoints;
using DivCo.Training.Children;
using DivCo.Training.Data.Folders;
using DivCo.Training.Hardware;
using DivCo.Training.Settings;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco run</c>: starts servers on this machine and trains one sweep. <see cref="SameCall"/> decides whether it continues an earlier one.
/// </summary>
internal sealed class RunCommand(ParseResult arguments, Terminal terminal, CancellationToken cancel)
{
    /// <summary>The CPU instructions that the servers will most likely get. If the check of a step has the same, PyTorch is only imported once.</summary>
    private string? _instructions = CpuInstructions.Wanted;

    /// <summary>The request that starts the training of an existing sweep. Null to submit the sweep.</summary>
    public SweepAmendment? Amendment { get; init; }

    public static Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel) =>
        RunAsync(arguments, terminal, amendment: null, cancel);

    public static Task<ExitCode> RunAsync(
        ParseResult arguments,
        Terminal terminal,
        SweepAmendment? amendment,
        CancellationToken cancel
    ) =>
        SlurmJob.Current is { } job
            ? JobRun.RunAsync(job, arguments, terminal, amendment, cancel)
            : new RunCommand(arguments, terminal, cancel) { Amendment = amendment }.RunHereAsync();

    /// <summary>Checks the sweep, its code and its images, and finds its id.</summary>
    /// <param name="checkMachine">Gets the complete spec, and may refuse it before the slow checks begin.</param>
    /// <param name="beforeSlowCheck">Gets the spec before the check of a Python step, and the sweep that the call might continue.</param>
    /// <exception cref="CommandException">There are errors, which were printed.</exception>
    public async Task<ChosenSweep> PrepareAsync(
        Func<SweepSpec, Task> checkMachine,
        Func<SweepSpec, RecordedSweep?, Task>? beforeSlowCheck = null
    )
    {
        using var snapshot = new FolderSnapshot();
        var source = await SweepSource.OpenAsync(arguments, terminal, cancel, () => ForkServer.Prepare(_instructions));
        var results = Path.GetFullPath(arguments.GetValue(Arguments.Results)!);
        var own = arguments.GetValue(Arguments.Id) is { } id ? new ResultsLayout(results).GetSweep(id) : null;
        var isOwnSpec = own?.SpecPath == Path.GetFullPath(arguments.GetValue(Arguments.Source)!);
        var written = isOwnSpec ? Locate(source.Resolve(), own!) : source.Resolve();
        using var sweeps = ClusterConnection.ToFolder(results, arguments.GetValue(Arguments.Server)!, cancel);
        var finder = new SweepFinder(source, sweeps, terminal, cancel);
        if (written.Errors.Count == 0)
        {
            await checkMachine(DeviceAssignment.Complete(written.Spec));
            if (beforeSlowCheck is not null && LocalRuntime.Of(TrainingWay.Of(written.Spec)).HasSlowCheck)
            {
                await beforeSlowCheck(written.Spec, await finder.PredictAsync(written));
            }
        }

        var file = await CheckAsync(written);
        if (Amendment is not null)
        {
            return new(own!.Id, file.Spec, Call: null);
        }

        return await finder.ChooseAsync(file);
    }

    /// <summary>Returns a sweep's own spec.yaml with the places of its latest call.</summary>
    private SweepFile Locate(SweepFile file, SweepFolder sweep)
    {
        var spec = SweepCall.Read(sweep)?.Locate(file.Spec) ?? file.Spec;
        if (file.Errors.Count == 0)
        {
            SweepTrust.Require(spec, sweep, sweep.Root, arguments.GetValue(Arguments.TrustCode));
        }

        return file with
        {
            Spec = spec,
        };
    }

    private async Task<SweepFile> CheckAsync(SweepFile written)
    {
        // Check the images meanwhile, and even if the code has errors, to show all errors at once.
        var code = CheckCodeAsync(written);
        var hasImages =
            written.HasUsableDataset
            && await DataCheck.RunAsync(written.Spec, terminal, cancel, withNamed: true, stepCheck: code)
                is (ExitCode.Ok, _);
        var file = await code;
        return hasImages && file.Errors.Count == 0 ? file : throw new CommandException(ExitCode.Usage);
    }

    private async Task<SweepFile> CheckCodeAsync(SweepFile written)
    {
        var devices = arguments.GetValue(Arguments.Devices);
        var check = new PythonStepCheck(devices ?? DeviceChoice.All, terminal, cancel)
        {
            Instructions = _instructions,
            KeepsChild = SlurmJob.Current is not { Tasks: > 1 }, // otherwise, another task may get its GPU
            Results = arguments.GetValue(Arguments.Results),
        };
        var file = await check.RunAsync(written);
        SpecInput.WriteFindings(file, terminal);
        return file;
    }

    /// <param name="isFirst">True for the server that gets --port.</param>
    public LocalServerOptions CreateServer(ResultsFolder folder, string name, string devices, bool isFirst) =>
        new(arguments.GetValue(Arguments.ServerPath), name, folder, devices)
        {
            ApiPort = isFirst ? arguments.GetValue(Arguments.Port) ?? 0 : 0,
            ExtraArguments = arguments.GetValue(Arguments.AllowedHosts) is { } hosts ? ["--allowed-hosts", hosts] : [],
        };

    private async Task<ExitCode> RunHereAsync()
    {
        var processes = arguments.GetValue(Arguments.Processes);
        var choice = arguments.GetValue(Arguments.Devices) ?? DeviceChoice.All;
        var machine = choice;
        if (!LocalMachine.MayUseGpus(choice))
        {
            _instructions = CpuInstructions.Predict(hardwareClass: null);
        }

        // 1. Check the devices, the sweep and the images. The servers start meanwhile.
        var results = arguments.GetValue(Arguments.Results)!;
        await using var start = new RunServers(results, terminal.WriteInfo, cancel);
        List<string> remarks = [];
        var wanted = CpuInstructions.Wanted;
        var chosen = await PrepareAsync(CheckMachineAsync, BeginEarlyAsync);
        if (chosen.Finished is { } finished)
        {
            await terminal.ShowAsync(new[] { finished }.ToAsyncEnumerable());
            terminal.WriteSweep(finished);
            MentionBoard(Path.GetFullPath(results));
            return SweepCommands.GetExitCode(finished);
        }

        // 2. Reserve the sweep. Start the servers, or start them again if its checkpoints need other instructions.
        await ReserveAsync(chosen, start.Folder);
        var early = CpuInstructions.Wanted;
        var continued = start.Folder.Layout.GetSweep(chosen.Call?.Continues ?? chosen.Id);
        if (SelectInstructions(CheckpointFolder.FindHardwareClass(continued)) is { } instructions)
        {
            terminal.WriteInfo(instructions);
        }

        if (!start.HasBegun || CpuInstructions.Wanted != early)
        {
            await BeginAsync(chosen.Spec);
        }

        remarks.ForEach(terminal.WriteInfo);
        return await TrainAsync(chosen, await start.UseAsync(), start.Folder);

        async Task CheckMachineAsync(SweepSpec complete)
        {
            machine = await LocalMachine.ResolveForServersAsync(
                choice,
                TrainingWay.Of(complete).Runtime,
                terminal,
                cancel
            );
            CheckMachine(complete, machine, processes);
        }

        async Task BeginEarlyAsync(SweepSpec spec, RecordedSweep? earlier)
        {
            // A server must know which GPUs have hung in the check.
            if (machine.Gpus.Count > 0)
            {
                return;
            }

            // A proof can only be compared with the instructions that have made it. Checkpoints choose those of the servers.
            _instructions = CpuInstructions.Predict(earlier?.Call.Step?.HardwareClass);
            if (earlier is null && spec.Trial is not { HasStartFrom: true })
            {
                SelectInstructions(hardwareClass: null);
                await BeginAsync(spec);
            }
        }

        Task BeginAsync(SweepSpec spec)
        {
            remarks.Clear();
            return start.BeginAsync(PlanServers(spec, machine, start.Folder, remarks.Add));
        }

        string? SelectInstructions(string? hardwareClass)
        {
            if (start.HasBegun)
            {
                // The early choice was only a guess, and must not pass for the user's.
                Environment.SetEnvironmentVariable(CpuInstructions.Variable, wanted);
            }

            return machine.Gpus.Count == 0 ? CpuInstructions.Select(hardwareClass) : null;
        }
    }

    /// <summary>Reserves the chosen sweep, and waits until the one that it continues is saved.</summary>
    /// <inheritdoc cref="ResultsFolder.ReserveSweepAsync" path="/exception"/>
    public async Task ReserveAsync(ChosenSweep chosen, ResultsFolder folder)
    {
        await folder.ReserveSweepAsync(chosen.Id, terminal.WriteInfo, cancel);
        if (chosen.Call?.Continues is { } earlier)
        {
            if (RunFolder.FindHolder(folder.Layout.GetSweep(earlier)) is { } holder)
            {
                throw new CommandException(ExitCode.Usage, holder.DescribeRefusal());
            }

            await folder.WaitForOrphansAsync(earlier, terminal.WriteInfo, cancel);
        }
    }

    /// <summary>Chooses and reserves the devices of the servers.</summary>
    private List<LocalServerOptions> PlanServers(
        SweepSpec spec,
        DeviceChoice machine,
        ResultsFolder folder,
        Action<string> remark
    )
    {
        var processes = arguments.GetValue(Arguments.Processes);
        var planned = DeviceAssignment.Complete(Amendment?.Planned ?? spec);
        var choosesGpus = machine.Gpus.Count > 0 && arguments.GetValue(Arguments.Devices) is null;
        var choosesAgain = choosesGpus && processes == 1 && LocalRuntime.Of(TrainingWay.Of(spec)).OccupiesIdleGpus;
        var needed = machine;
        var devices = folder.ReserveDevices(Choose, DeviceAssignment.CountUsable(planned, machine.Count));
        var options = devices.Select(
            (each, i) =>
                CreateServer(folder, $"silo-{i}", $"{each}", i == 0) with
                {
                    Code = SweepCode.Of(spec).Add(Amendment?.Planned),
                    ChooseDevices = choosesAgain ? () => ChooseGpus(needed, folder) : null,
                    GrowsTrials = planned.Resources.Grow,
                }
        );

        var isDefinite = arguments.GetValue(Arguments.Devices) is { IsDefinite: true };
        if (DeviceAssignment.ExplainIdle(planned, isDefinite ? devices : [machine]) is { } idle)
        {
            remark(idle);
        }

        var choices = devices.Distinct().ToList();
        var suffix = choices.Count == 1 && processes > 1 ? " each" : "";
        remark(
            $"starting {CountText.Format(processes, "server")} with {string.Join(" and ", choices)}{suffix}; results in {Display.FormatPath(folder.Path)}"
        );
        return [.. options];

        IReadOnlyList<DeviceChoice> Choose()
        {
            var reserved = LocalMachine.ListReserved(folder.Layout);
            var free = choosesGpus
                ? LocalMachine.AvoidReserved([.. LocalMachine.ListGpus(machine)], reserved, planned.Resources.Workers)
                : machine;
            var assigned = AssignDevices(planned, free, processes);
            needed = assigned[0];
            return choosesAgain ? [LocalMachine.ChooseAgain(needed, folder.Layout)] : assigned;
        }
    }

    /// <summary>Trains the sweep on running servers, and shows its progress. When cancelled, stops the sweep with checkpoints.</summary>
    public async Task<ExitCode> TrainAsync(ChosenSweep chosen, ServerGroup servers, ResultsFolder folder)
    {
        var (id, spec, _) = chosen;
        var hasCode = UploadFields.ListCode(spec).Any();
        var output = hasCode ? new PrintedOutput(folder.Layout.GetSweep(id), terminal.WriteRemark) : null;
        output?.SkipEarlierLines();
        using (var connection = servers.Connect(cancel))
        {
            foreach (var device in (await connection.ListDevices()).Devices.Where(one => one.SetAside.Length > 0))
            {
                terminal.WriteInfo(
                    $"{device.Model} of {device.Silo} is set aside, and will be tested again: {device.SetAside}"
                );
            }

            await BestCheckpoint.MentionStartAsync(connection, id, spec, terminal);
            if (Amendment is null)
            {
                await chosen.StartHereAsync(connection, terminal, cancel);
            }
            else
            {
                await new Transfer(connection, terminal, cancel).UploadModulesAsync(spec);
                await Amendment.StartAsync(connection);
            }

            await ShowBoardAsync(connection.Address, $"sweeps/{id}");
        }

        // Follow the sweep. Ctrl-C stops the sweep and waits until its trials have saved checkpoints.
        using var giveUp = CancellationTokenSource.CreateLinkedTokenSource(servers.GaveUp);
        var stopping = Task.CompletedTask;
        using var onCancel = cancel.Register(() =>
        {
            giveUp.CancelAfter(ServerGroup.StopTimeout);
            stopping = StopAsync(servers, id, giveUp.Token);
        });
        try
        {
            var decisions = new PendingDecisions(servers);
            var revisions = servers.FollowAsync(id, giveUp.Token);
            revisions = output?.WatchAsync(revisions, giveUp.Token) ?? revisions;
            var sweep = await terminal.ShowAsync(decisions.WatchAsync(revisions, giveUp.Token));
            await stopping;
            if (decisions.Unanswered is { } trial && !cancel.IsCancellationRequested)
            {
                terminal.WriteSweep(sweep!);
                throw new CommandException(
                    ExitCode.Failed,
                    $"{trial.Id} can't continue, and nothing was deleted: {trial.Waiting.Replace("waiting: ", "", StringComparison.Ordinal)}"
                );
            }

            var code = Finish(sweep!, folder);
            if (sweep!.Status.HasDiverged())
            {
                var diverged = sweep.Status.Trials.Last(one => one.Diverged).Id;
                terminal.WriteInfo(
                    $"the same settings and data would diverge again; for the skips and their rows: {Quote(Display.Program)} why {diverged} --results {Quote(Display.FormatPath(folder.Path))}"
                );
            }
            else if (sweep.Status is { State: State.Failed, ChecksKeptTrials: true })
            {
                terminal.WriteInfo("nothing was trained, and the earlier sweep is unchanged");
            }
            else if (sweep.Status.State != State.Succeeded)
            {
                var hasStarted = sweep.Status.Trials.Any(trial => trial.Checkpoint is not null);
                var afterFix =
                    hasStarted && sweep.Status.State == State.Failed
                        ? "; after a fix of the code or the data, add resume=True (--resume)"
                        : "";
                terminal.WriteInfo(
                    $"{(hasStarted ? "to continue from the last checkpoints" : "to try again")}: {DescribeContinuation()}{afterFix}"
                );
            }
            else
            {
                MentionBoard(folder.Path);
            }

            return code;
        }
        catch (Exception end) when (giveUp.IsCancellationRequested && end is OperationCanceledException or RpcException)
        {
            throw new CommandException(
                servers.Failure is { ExitCode: 0 } && cancel.IsCancellationRequested
                    ? ExitCode.Cancelled
                    : ExitCode.Failed,
                servers.Failure is { } failure
                    ? $"{failure.Message}\nthe progress of {id} is saved; to continue: {DescribeContinuation()}"
                    : $"{id} did not stop within {ServerGroup.StopTimeout.TotalMinutes} minutes; logs: {folder.Log("*")}"
            );
        }
    }

    /// <summary>
    /// Prints the address of the sweep's page. In a terminal, the address also logs the browser in. If the output goes to a file, prints an address
    /// without a login, because others may read the file.
    /// </summary>
    private async Task ShowBoardAsync(Uri server, string page)
    {
        if (terminal.IsInteractive)
        {
            var login = await BoardAddress.CreateAsync(server, Credentials.None, page, cancel);
            terminal.WriteInfo($"in a browser: {login}");
            return;
        }

        terminal.WriteInfo(
            $"in a browser: {new Uri(server, page)} (to log in, run: {Quote(Display.Program)} board --server {server})"
        );
    }

    /// <summary>
    /// Returns the devices of each process. If the user didn't name any devices, divides those of this machine among the processes, but only as many
    /// as the sweep needs.
    /// </summary>
    private IReadOnlyList<DeviceChoice> AssignDevices(SweepSpec complete, DeviceChoice machine, int processes)
    {
        var given = arguments.GetValue(Arguments.Devices);
        if (given is { IsDefinite: true })
        {
            return [.. Enumerable.Repeat(given, processes)];
        }

        // Use all GPUs that the user asked for. Limit CPU devices to what the sweep needs, because even an idle CPU device has its own thread.
        // A step takes no memory on the GPUs that it doesn't use, and they replace those that fail.
        var areAllTaken =
            given is { DependsOnGpus: true }
            || (
                processes == 1 && machine.Gpus.Count > 0 && !LocalRuntime.Of(TrainingWay.Of(complete)).OccupiesIdleGpus
            );
        return DeviceAssignment.Assign(
            machine,
            areAllTaken ? machine.Count : DeviceAssignment.CountUsable(complete, machine.Count),
            processes,
            WorkerCount.FindMostThreads(complete)
        );
    }

    private DeviceChoice ChooseGpus(DeviceChoice before, ResultsFolder folder)
    {
        var chosen = folder.ReserveDevices(() => [LocalMachine.ChooseAgain(before, folder.Layout)], before.Count)[0];
        foreach (var line in LocalMachine.DescribeAvoided(chosen, folder.Layout))
        {
            terminal.WriteInfo(line);
        }

        return chosen;
    }

    /// <exception cref="CommandException">There are too few devices.</exception>
    private void CheckMachine(SweepSpec complete, DeviceChoice machine, int processes)
    {
        CheckCores(complete, [machine]);
        var devices = AssignDevices(complete, machine, processes);
        CheckDevices(complete, devices, $"--processes {processes} --devices {devices[0]}");
    }

    private string DescribeContinuation()
    {
        if (Amendment is not null)
        {
            // Repeating the command would add its trials again.
            var results = Display.FormatPath(arguments.GetValue(Arguments.Results)!);
            return $"{Quote(Display.Program)} resume {Amendment.Before.Id} --results {Quote(results)}";
        }

        return arguments.GetValue(Arguments.NoResume)
            ? "repeat the call without resume=False (--no-resume)"
            : "repeat the same call";
    }

    /// <summary>Puts a word of a shell command into quotes if it contains special characters.</summary>
    private static string Quote(string word) =>
        word.Length > 0
        && word.All(letter =>
            char.IsAsciiLetterOrDigit(letter) || "-_./:=,@+".Contains(letter, StringComparison.Ordinal)
        )
            ? word
            : $"'{word.Replace("'", "'\\''", StringComparison.Ordinal)}'";

    /// <exception cref="CommandException">No server has the cores for the threads of a worker.</exception>
    public static void CheckCores(SweepSpec spec, IReadOnlyList<DeviceChoice> servers)
    {
        if (DeviceAssignment.ExplainMissingCores(spec, servers) is { } missing)
        {
            throw new CommandException(ExitCode.Usage, missing);
        }
    }

    public static void CheckDevices(SweepSpec complete, IReadOnlyList<DeviceChoice> servers, string source)
    {
        var available = DeviceAssignment.CountFitting(complete, servers);
        if (available < complete.Resources.Workers)
        {
            var threads = WorkerCount.FindMostThreads(complete);
            var unit = threads == 1 ? "devices" : $"groups of {threads} cores (trial.threads)";
            throw new CommandException(
                ExitCode.Usage,
                $"resources.workers: a trial needs {complete.Resources.Workers} {unit}, but {source} gives {available}; "
                    + "use more devices or processes, or fewer --workers"
            );
        }
    }

    private async Task StopAsync(ServerGroup servers, string id, CancellationToken giveUp)
    {
        terminal.WriteInfo("saving a checkpoint and stopping; press Ctrl-C again to quit immediately");
        while (!giveUp.IsCancellationRequested)
        {
            try
            {
                using var connection = servers.Connect(giveUp);
                await connection.Stop(id);
                return;
            }
            catch (RpcException)
            {
                await Task.Delay(TimeSpan.FromMilliseconds(300), CancellationToken.None); // then try again, maybe with another server
            }
        }
    }

    private void MentionBoard(string results) =>
        terminal.WriteInfo(
            $"to view the sweep in a browser again: {Quote(Display.Program)} board --results {Quote(Display.FormatPath(results))}"
        );

    private ExitCode Finish(Sweep sweep, ResultsFolder folder)
    {
        terminal.WriteSweep(sweep);
        if (sweep.Status.State == State.Failed)
        {
            terminal.WriteError($"{sweep.Id} failed: {sweep.Status.Reason}; logs: {folder.Log("*")}");
        }

        return cancel.IsCancellationRequested && sweep.Status.State != State.Succeeded
            ? ExitCode.Cancelled
            : SweepCommands.GetExitCode(sweep);
    }
}
