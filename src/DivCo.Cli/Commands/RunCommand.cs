using System.CommandLine;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Children;
using DivCo.Training.Data.Folders;
using DivCo.Training.Hardware;
using DivCo.Training.Settings;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco run</c>: checks a sweep and chooses its id. <see cref="MachineRun"/> or <see cref="JobRun"/> starts its servers, and
/// <see cref="ForegroundSweep"/> trains it.
/// </summary>
internal sealed class RunCommand(ParseResult arguments, Terminal terminal, CancellationToken cancel)
{
    /// <summary>The CPU instructions that the servers will most likely get. If the check of a step has the same, PyTorch is only imported once.</summary>
    public string? Instructions { get; set; } = CpuInstructions.Wanted;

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
            : MachineRun.RunAsync(arguments, terminal, amendment, cancel);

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
        var source = await SweepSource.OpenAsync(arguments, terminal, cancel, () => ForkServer.Prepare(Instructions));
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

        if (ClusterFields.AreSet(written.Spec.Resources))
        {
            terminal.WriteNotice(
                $"{ClusterFields.Groups} and {ClusterFields.Python} only apply on a cluster; this run uses its own devices and {ChildEnvironment.Python}"
            );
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
            && await DataCheck.RunAsync(written.Spec, terminal, cancel, withNamed: true, codeCheck: code)
                is (ExitCode.Ok, _);
        var file = await code;
        return hasImages && file.Errors.Count == 0 ? file : throw new CommandException(ExitCode.Usage);
    }

    private async Task<SweepFile> CheckCodeAsync(SweepFile written)
    {
        var devices = arguments.GetValue(Arguments.Devices);
        var check = new PythonStepCheck(devices ?? DeviceChoice.All, terminal, cancel)
        {
            Instructions = Instructions,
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
        var needed = WorkerCount.FindLeast(complete.Resources);
        if (available < needed)
        {
            var threads = WorkerCount.FindMostThreads(complete);
            var unit = threads == 1 ? "devices" : $"groups of {threads} cores (trial.threads)";
            throw new CommandException(
                ExitCode.Usage,
                $"resources.workers: a trial needs {needed} {unit}, but {source} gives {available}; "
                    + "use more devices or processes, or lower that field"
            );
        }
    }
}
