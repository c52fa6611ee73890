using System.CommandLine;
using System.Net;
using System.Net.NetworkInformation;
using System.Net.Sockets;
using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Cluster.Options;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco run</c> as a task of a Slurm job. Each task runs one server. Task 0 leads: it reads the sweep file, its server opens
/// the records, and its exit code is that of the run. The other tasks follow until the leader has ended.
/// </summary>
/// <param name="stop">Cancelled to save and end: by a signal, before the time limit, or if too few devices are left.</param>
internal sealed class JobRun(
    SlurmJob job,
    ResultsFolder results,
    JobFolder folder,
    RunCommand run,
    Terminal terminal,
    CancellationTokenSource stop
)
{
    private ServerGroup? _servers;

    /// <summary>The sweep's code. The followers learn it from the leader.</summary>
    private SweepCode _code = SweepCode.None;

    public static async Task<ExitCode> RunAsync(
        SlurmJob job,
        ParseResult arguments,
        SweepAmendment? amendment,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        await job.ThrowIfEndedAsync(cancel);
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        var run = new RunCommand(arguments, amendment, terminal, stop.Token);
        using var results = new ResultsFolder(run.Options.Results, cancel, isFollower: job.Rank > 0);
        var sweep = amendment?.Folder.SpecPath ?? DescribeSource(arguments);
        using var folder = new JobFolder(job, results.Path, sweep);
        if (job.Rank > 0)
        {
            return await new JobRun(job, results, folder, run, terminal, stop).FollowAsync();
        }

        var named = amendment?.Folder.Id ?? ResumeChoice.Read(arguments).Id;
        var path = JobCall.Locate(results.Layout, job, $"{sweep} {named}");
        var call = JobCall.Begin(JobCall.Read(path), job.Restarts);
        call.Write(path);
        var own = amendment is null ? call.FindSweep(results.Layout) : null;
        if (own is not null && !HasOnlyMoved(arguments, own))
        {
            terminal.WriteNotice(
                $"job {job.Id} was requeued, and continues {own.Id} with its stored code and settings"
            );
            var request = new ResumeRequest { Id = own.Id, Inexact = arguments.GetValue(Arguments.Inexact) };
            var resuming = SweepAmendment.ForResuming(own, request, terminal);
            resuming.RequireThisVersion();
            run = new RunCommand(arguments, resuming, terminal, stop.Token);
        }

        var leader = new JobRun(job, results, folder, run, terminal, stop);
        return await leader.LeadAsync(started: id => (call with { SweepId = id }).Write(path));
    }

    /// <summary>Gives each device to one of the tasks that see it, as evenly as possible.</summary>
    /// <param name="tasks">The devices that each task sees.</param>
    public static IReadOnlyList<DeviceChoice> Divide(IReadOnlyList<IReadOnlyList<VisibleDevice>> tasks)
    {
        var shares = tasks.Select(_ => new List<int?>()).ToList();
        var sightings = tasks.SelectMany(
            (devices, rank) => devices.Select(device => (Device: device, Share: shares[rank]))
        );
        foreach (var same in sightings.GroupBy(sighting => sighting.Device.Id))
        {
            var (device, share) = same.MinBy(sighting => sighting.Share.Count);
            share.Add(device.Gpu);
        }

        return
        [
            .. shares.Select(share =>
                share is [not null, ..] ? DeviceChoice.Cuda(share.OfType<int>()) : DeviceChoice.Cpu(share.Count)
            ),
        ];
    }

    /// <summary>Returns a warning if GPUs of one node would exchange gradients over TCP, because they belong to different tasks. Otherwise null.</summary>
    /// <param name="tasks">The node of each task, and the devices that the task gets.</param>
    /// <param name="workers">The most devices that a trial uses.</param>
    public static string? FindSlowLayout(IEnumerable<(string Host, DeviceChoice Share)> tasks, int workers)
    {
        var nodes = tasks
            .Where(task => task.Share.Gpus.Count > 0)
            .ToLookup(task => task.Host, task => task.Share.Count);
        var divided = nodes.FirstOrDefault(node => node.Count() > 1 && node.Min() < workers);
        return divided is null
            ? null
            : $"the {divided.Sum()} GPUs of {divided.Key} belong to {divided.Count()} tasks, so the {workers} workers of a trial exchange their gradients over TCP, "
                + "which can take most of a step; give all GPUs and cores of a node to one task: "
                + $"#SBATCH --nodes={nodes.Count} --ntasks-per-node=1 --gpus-per-node={divided.Sum()}";
    }

    private static string DescribeSource(ParseResult arguments) =>
        string.Join(' ', [arguments.GetValue(Arguments.Source), .. SweepSource.ListChanges(arguments)]);

    /// <summary>Returns true if a script has packed the code of a sweep with other places, such as a new copy of its data. The stored ones may be gone.</summary>
    private static bool HasOnlyMoved(ParseResult arguments, Sweep sweep)
    {
        var step =
            FieldChanges.Parse(SweepSource.ListChanges(arguments)).At("spec", "trial", "module") as YamlTree.Scalar;
        var given = BundleStore.Find(step?.Text ?? "");
        var stored = BundleStore.Find(SweepCall.Locate(new(sweep.Status.Results), sweep.Spec.Trial).Module);
        return given is not null
            && stored is not null
            && given != stored
            && CodeBundle.Read(given).Identity == CodeBundle.Read(stored).Identity;
    }

    /// <param name="started">Gets the sweep's id when the servers have accepted it.</param>
    private async Task<ExitCode> LeadAsync(Action<string> started)
    {
        try
        {
            var training = Task.Run(() => TrainAsync(started)); // the checks may block their thread
            if (await Task.WhenAny(training, job.WaitForTimeLimitAsync(terminal.WriteInfo, stop.Token)) != training)
            {
                await stop.CancelAsync();
            }

            if (await training is var code and not ExitCode.Cancelled)
            {
                return code;
            }
        }
        catch (Exception end)
            when (stop.IsCancellationRequested
                && end is OperationCanceledException or RpcException or CommandException { Code: not ExitCode.Usage }
            )
        {
            (end as CommandException)?.Errors.ToList().ForEach(terminal.WriteInfo);
        }
        finally
        {
            // The followers end first, because they need the records to leave the cluster.
            folder.End();
            await WaitUntilAsync(() => folder.Tasks.All(task => task.IsGone), CancellationToken.None);
            if (_servers is not null)
            {
                await _servers.DisposeAsync();
            }

            folder.Delete();
        }

        throw new CommandException(ExitCode.Unfinished, "the sweep isn't finished; to continue, submit the job again");
    }

    private async Task<ExitCode> TrainAsync(Action<string> started)
    {
        if (run.Options.Processes is > 1 and var processes)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"--processes {processes}: in a job, each task starts one server; use srun --ntasks-per-node={processes}"
            );
        }

        if (job is { Tasks: 1, Nodes: > 1 })
        {
            terminal.WriteInfo($"using one of the job's {job.Nodes} nodes; to use all, run: srun divco run ...");
        }

        // 1. Check the sweep, and divide the devices of all tasks.
        var chosen = await run.PrepareAsync(spec =>
        {
            _code = SweepCode.Of(spec).Add(run.Amendment?.Planned.Complete);
            folder.Write(note => note with { Code = _code });
            return ListDevicesAsync(stop.Token);
        });
        var complete = DeviceAssignment.Complete(chosen.Resolved);
        var notes = await WaitForAllAsync(note => note.Devices is not null);
        await results.ReserveSweepAsync(chosen.Id, terminal.WriteInfo, stop.Token);
        var shares = Divide([.. notes.Select(note => note.Devices!)]);
        RunCommand.CheckCores(complete, shares);
        RunCommand.CheckDevices(complete, shares, $"job {job.Id}");
        var places = shares.Select((share, rank) => $"{NameOf(rank)} on {notes[rank].Host} with {share}");
        terminal.WriteInfo($"starting {string.Join(", ", places)}; results in {Display.FormatPath(results.Path)}");
        if (DeviceAssignment.ExplainIdle(complete, shares) is { } idle)
        {
            terminal.WriteInfo(idle);
        }

        var mostWorkers = Math.Min(
            DeviceAssignment.CountFitting(complete, shares),
            DeviceAssignment.CountMostWorkers(complete)
        );
        if (FindSlowLayout(notes.Select(note => note.Host).Zip(shares), mostWorkers) is { } slow)
        {
            terminal.WriteInfo($"warning: {slow}");
        }

        // 2. Start the leader's server, then the others. The leader's port is fixed, so that they find its server again after a restart.
        CertsCommand.CreateForJob(folder.Path);
        IPEndPoint exchange;
        using (var free = ServerPorts.ListenOnFreePort(job.Tasks > 1 ? FindAddress() : IPAddress.Loopback))
        {
            exchange = (IPEndPoint)free.LocalEndPoint!;
        }

        if (job.Tasks > 1)
        {
            terminal.WriteDetail(
                $"the tasks connect to {exchange.Address}; to use another network, set DIVCO_INTERFACE to its interface"
            );
        }

        var server = CreateServer($"{shares[0]}", exchange.Address) with { ExchangePort = exchange.Port };
        _servers = await ServerGroup.StartAsync([server], terminal.WriteInfo, stop.Token);
        folder.Write(note =>
            note with
            {
                Shares = [.. shares.Select(share => $"{share}")],
                Address = new($"https://{exchange}"),
                IsReady = true,
            }
        );
        await WaitForAllAsync(note => note.IsReady);

        // 3. Train.
        var sweep = new ForegroundSweep(chosen, run.Amendment, run.Options, terminal, stop.Token)
        {
            Started = () => started(chosen.Id),
        };
        var training = sweep.TrainAsync(_servers, results);
        var needed = WorkerCount.FindLeast(complete.Resources);
        HashSet<int> lost = [];
        while (!await training.EndsWithin(JobTask.PollPeriod) && !stop.IsCancellationRequested)
        {
            foreach (var task in folder.Tasks.Skip(1).Where(task => task.IsGone && lost.Add(task.Rank)))
            {
                var left = DeviceAssignment.CountFitting(complete, shares.Where((_, rank) => !lost.Contains(rank)));
                terminal.WriteInfo($"{task.Describe()}; devices left: {left}, and a trial needs {needed}");
                if (left < needed)
                {
                    await stop.CancelAsync();
                }
            }
        }

        return await training;
    }

    private async Task<ExitCode> FollowAsync()
    {
        try
        {
            var serving = ServeAsync(stop.Token);
            await Task.WhenAny(serving, WaitUntilAsync(() => folder.Tasks[0].IsGone, stop.Token));
            await stop.CancelAsync();
            await serving;
        }
        catch (OperationCanceledException) { }
        finally
        {
            folder.End();
        }

        // srun ends with the highest exit code of its tasks, which should be the leader's.
        return folder.Tasks[0] is { IsSilent: true } leader
            ? throw new CommandException(
                ExitCode.Failed,
                $"task {job.Rank} ends, because it has no leader: {leader.Describe()}"
            )
            : ExitCode.Ok;
    }

    /// <summary>Runs a follower's server until it's cancelled. The server then hands its trials over, or saves them.</summary>
    private async Task ServeAsync(CancellationToken cancel)
    {
        await WaitUntilAsync(() => folder.Tasks[0].Note?.Code is not null, cancel);
        _code = folder.Tasks[0].Note!.Code!;
        await ListDevicesAsync(cancel);
        await WaitUntilAsync(() => folder.Tasks[0].Note is { IsReady: true, HasEnded: false }, cancel);
        var leader = folder.Tasks[0].Note!;
        var server = CreateServer(
            leader.Shares![job.Rank],
            FindAddress(),
            "--role",
            "silo",
            "--leader",
            $"{leader.Address}"
        );
        await using var servers = await ServerGroup.StartAsync([server], terminal.WriteInfo, cancel);
        folder.Write(note => note with { IsReady = true });
        await WaitUntilAsync(() => servers.Failure is not null, cancel);
        throw new CommandException(ExitCode.Failed, servers.Failure!.Message);
    }

    /// <summary>Writes the devices that this task sees into its note. Devices that the user lists belong to each task.</summary>
    private async Task ListDevicesAsync(CancellationToken cancel)
    {
        // A job that has GPUs must not spend its time on CPUs, for example with a PyTorch that was installed on a login node.
        var usual = job.HasGpus ? DeviceChoice.Parse("gpu")! : DeviceChoice.All;
        var given = run.Options.Devices ?? usual;
        var found = await LocalMachine.ResolveForServersAsync(given, _code.Runtime, terminal, cancel);
        var cores = File.ReadLines("/proc/self/status")
            .FirstOrDefault(line => line.StartsWith("Cpus_allowed_list", StringComparison.Ordinal));
        var devices = Enumerable
            .Range(0, found.Count)
            .Select(i =>
                (given.IsDefinite, Gpu: found.Gpus.Count > 0 ? found.Gpus[i] : (int?)null) switch
                {
                    (true, var gpu) => new VisibleDevice($"task {job.Rank}, {i}", gpu),
                    (_, { } gpu) => new(
                        $"node {job.Node}, {GpuDriver.Start([]).Gpus.Single(one => one.Number == gpu).Id}",
                        gpu
                    ),
                    _ => new($"node {job.Node}, {cores}, {i}", null),
                }
            );
        folder.Write(note => note with { Devices = [.. devices] });
    }

    /// <summary>Returns the address of this node's name, or else that of its default route, or else any. DIVCO_INTERFACE chooses a network.</summary>
    private static IPAddress FindAddress()
    {
        var wanted = Environment.GetEnvironmentVariable("DIVCO_INTERFACE");
        var networks = NetworkInterface
            .GetAllNetworkInterfaces()
            .Where(network => network.OperationalStatus != OperationalStatus.Down)
            .ToList();
        var local = networks
            .Where(network => string.IsNullOrEmpty(wanted) || network.Name == wanted)
            .OrderByDescending(network => network.GetIPProperties().GatewayAddresses.Any(IsRouter))
            .ThenBy(network => Directory.Exists($"/sys/class/net/{network.Name}/bridge"))
            .SelectMany(network => network.GetIPProperties().UnicastAddresses.Select(unicast => unicast.Address))
            .Where(address => !address.IsIPv6LinkLocal)
            .ToList();
        IPAddress[] named = [];
        try
        {
            // For this machine's own name, .NET appends the addresses of all interfaces.
            named = [.. Dns.GetHostAddresses(Dns.GetHostName()).Where(address => !address.IsIPv6LinkLocal).Take(1)];
        }
        catch (SocketException) { }

        return named.Intersect(local).Concat(local).OrderBy(IPAddress.IsLoopback).FirstOrDefault()
            ?? throw new CommandException(
                ExitCode.Usage,
                $"DIVCO_INTERFACE={wanted}: {Environment.MachineName} has no address there; its interfaces are {string.Join(", ", networks.Select(network => network.Name))}"
            );
    }

    private static bool IsRouter(GatewayIPAddressInformation gateway) =>
        gateway.Address.GetAddressBytes().Any(part => part != 0);

    private static async Task WaitUntilAsync(Func<bool> condition, CancellationToken cancel)
    {
        while (!condition())
        {
            await Task.Delay(JobTask.PollPeriod / 5, cancel);
        }
    }

    /// <summary>Waits until the notes of all tasks meet a condition, and returns them.</summary>
    /// <exception cref="CommandException">A task is gone.</exception>
    private async Task<IReadOnlyList<TaskNote>> WaitForAllAsync(Func<TaskNote, bool> condition)
    {
        await WaitUntilAsync(
            () =>
                folder.Tasks.Any(task => task.IsGone)
                || folder.Tasks.All(task => task.Note is { } note && condition(note)),
            stop.Token
        );
        return folder.Tasks.FirstOrDefault(task => task.IsGone) is { } gone
            ? throw new CommandException(ExitCode.Failed, $"job {job.Id} can't start: {gone.Describe()}")
            : [.. folder.Tasks.Select(task => task.Note!)];
    }

    private string NameOf(int rank) => $"job{job.Id}-{rank}";

    private LocalServerOptions CreateServer(string devices, IPAddress address, params string[] more)
    {
        var server = run.CreateServer(results, NameOf(job.Rank), devices, job.Rank == 0);
        string[] inJob = ["--job", Path.GetFileName(folder.Path), "--tls", folder.Path, "--listen", $"{address}"];
        return server with { Code = _code, ExtraArguments = [.. server.ExtraArguments, .. inJob, .. more] };
    }
}
