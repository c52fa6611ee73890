using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco run</c>: checks a sweep and chooses its id. <see cref="MachineRun"/> or <see cref="JobRun"/> starts its servers, and
/// <see cref="ForegroundSweep"/> trains it.
/// </summary>
/// <param name="arguments">The user's command line. Without an amendment, it describes the sweep.</param>
/// <param name="amendment">The request that starts the training of an existing sweep. Null to submit the sweep.</param>
internal sealed class RunCommand(
    ParseResult arguments,
    SweepAmendment? amendment,
    Terminal terminal,
    CancellationToken cancel
)
{
    public RunOptions Options { get; } = RunOptions.Read(arguments, amendment?.Folder);

    public SweepAmendment? Amendment => amendment;

    /// <summary>The CPU instructions that the servers will most likely get. If the check of a step has the same, PyTorch is only imported once.</summary>
    public string? Instructions { get; set; } = CpuInstructions.Wanted;

    public static Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel) =>
        TrainAsync(arguments, amendment: null, terminal, cancel);

    /// <summary>Trains on this command's own servers. <c>resume</c> and <c>extend</c> call it with an amendment.</summary>
    public static Task<ExitCode> TrainAsync(
        ParseResult arguments,
        SweepAmendment? amendment,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        amendment?.RequireThisVersion();
        return SlurmJob.Current is { } job
            ? JobRun.RunAsync(job, arguments, amendment, terminal, cancel)
            : MachineRun.RunAsync(new RunCommand(arguments, amendment, terminal, cancel), terminal, cancel);
    }

    /// <summary>Checks the sweep, its code and its images, and finds its id.</summary>
    /// <param name="checkMachine">Gets the complete spec, and may refuse it before the slow checks begin.</param>
    /// <param name="beforeSlowCheck">Gets the spec before the check of a Python step, and the sweep that the call might continue.</param>
    /// <exception cref="CommandException">There are errors, which were printed.</exception>
    public async Task<ChosenSweep> PrepareAsync(
        Func<SweepSpec, Task> checkMachine,
        Func<ResolvedSpec, RecordedSweep?, Task>? beforeSlowCheck = null
    )
    {
        using var snapshot = new FolderSnapshot();
        using var sweeps = Options.OpenResults(cancel);
        var finder = amendment is null ? await CreateFinderAsync(sweeps) : null;
        var written = finder is null ? ReadStored(amendment!.Folder) : ReadSource(finder.Source);
        if (written.Errors.Count == 0)
        {
            await checkMachine(DeviceAssignment.Complete(written.Resolved));
            if (beforeSlowCheck is not null && TrainingHalf.Of(written.Spec).HasSlowCheck)
            {
                var earlier = finder is null ? await RecallAsync(sweeps) : await finder.PredictAsync(written);
                await beforeSlowCheck(written.Resolved, earlier);
            }
        }

        if (ClusterFields.AreSet(written.Spec.Resources))
        {
            terminal.WriteNotice(
                $"{ClusterFields.Groups} and {ClusterFields.Python} only apply on a cluster; this run uses its own devices and {ChildEnvironment.Python}"
            );
        }

        var file = await CheckCodeAndImagesAsync(written);
        return finder is null ? new(amendment!.Folder.Id, file.Resolved, Call: null) : await finder.ChooseAsync(file);
    }

    private async Task<SweepFinder> CreateFinderAsync(ClusterConnection sweeps)
    {
        var source = await SweepSource.OpenAsync(arguments, terminal, cancel, half => half.PrepareCheck(Instructions));
        return await SweepFinder.CreateAsync(source, sweeps, terminal, cancel);
    }

    /// <summary>Returns the sweep of the amendment. Null if it's finished.</summary>
    private async Task<RecordedSweep?> RecallAsync(ClusterConnection sweeps)
    {
        var before = amendment!.Before;
        var earlier = new RecordedSweep(before, await RecordedSweep.ReadCallAsync(sweeps, before.Id));
        return earlier.IsFinished ? null : earlier;
    }

    private SweepFile ReadSource(SweepSource source)
    {
        var results = new ResultsLayout(Path.GetFullPath(Options.Results));
        var own = arguments.GetValue(Arguments.Id) is { } id ? results.GetSweep(id) : null;
        var isOwnSpec = own?.SpecPath == Path.GetFullPath(arguments.GetValue(Arguments.Source)!);
        return isOwnSpec ? Locate(source.Resolve(), own!) : source.Resolve();
    }

    /// <exception cref="CommandException">The sweep's spec.yaml can't be read, or isn't trusted.</exception>
    private SweepFile ReadStored(SweepFolder sweep)
    {
        var draft = SweepTrust.ReadFile(sweep.SpecPath, sweep.Id, Options.TrustsCode);
        TrainingHalf.Of(draft.Way).PrepareCheck(Instructions);
        return OwnNetworkCheck.Resolve(Locate(draft.Resolve(), sweep));
    }

    /// <summary>Returns a sweep's own spec.yaml with its rules, and the places of its latest call.</summary>
    private SweepFile Locate(SweepFile file, SweepFolder sweep)
    {
        var spec = SweepCall.Read(sweep)?.Locate(file.Spec) ?? file.Spec;
        if (file.Errors.Count == 0)
        {
            SweepTrust.Require(spec, sweep, sweep.Root, Options.TrustsCode);
        }

        return file.WithSpec(spec) with
        {
            Rules = SweepCall.ReadRules(sweep),
        };
    }

    private async Task<SweepFile> CheckCodeAndImagesAsync(SweepFile written)
    {
        // Check the images meanwhile, and even if the code has errors, to show all errors at once.
        var code = CheckCodeAsync(written);
        var hasImages = written.HasUsableDataset && await CheckImagesAsync(written, code);
        var file = await code;
        return hasImages && file.Errors.Count == 0 ? file : throw new CommandException(ExitCode.Usage);
    }

    /// <summary>Returns false if the images can't be used. It has then printed the errors.</summary>
    private async Task<bool> CheckImagesAsync(SweepFile written, Task codeCheck)
    {
        if (amendment is null)
        {
            return await DataCheck.RunAsync(written.Resolved, terminal, cancel, withNamed: true, codeCheck: codeCheck)
                is (ExitCode.Ok, _);
        }

        // The paths of a stored sweep only name its images, so look for them as its workers will.
        var record = new DatasetRecord(amendment.Folder, Environment.GetEnvironmentVariable(KnownDataset.RootVariable));
        try
        {
            await Task.Run(() => record.CheckAll(amendment.Planned.Complete), cancel).WaitAsync(cancel);
            return true;
        }
        catch (DatasetException e)
        {
            Invocation.WriteErrors(e, terminal);
            return false;
        }
    }

    private async Task<SweepFile> CheckCodeAsync(SweepFile written)
    {
        var check = new CodeCheck(terminal, cancel)
        {
            Devices = Options.Devices ?? DeviceChoice.All,
            Instructions = Instructions,
            KeepsChild = SlurmJob.Current is not { Tasks: > 1 }, // otherwise, another task may get its GPU
            Results = Options.Results,
        };
        var file = await check.RunAsync(written);
        SpecInput.WriteFindings(file, terminal);
        return file;
    }

    /// <param name="isFirst">True for the server that gets --port.</param>
    public LocalServerOptions CreateServer(ResultsFolder folder, string name, string devices, bool isFirst) =>
        new(Options.ServerPath, name, folder, devices)
        {
            ApiPort = isFirst ? Options.Port : 0,
            ExtraArguments = Options.AllowedHosts is { } hosts ? ["--allowed-hosts", hosts] : [],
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
