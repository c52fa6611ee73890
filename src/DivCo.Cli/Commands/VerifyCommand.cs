using System.CommandLine;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Cli.Verification;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco verify</c>: trains a few steps of the first trial several times, with different numbers of workers, and checks that the weights are the same
/// in every bit.
/// </summary>
internal static class VerifyCommand
{
    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        // 1. Check the sweep and the options before starting a process.
        var file = await CodePacker.ReadAsync(arguments.GetValue(Arguments.File)!, arguments, cancel);
        file = file.RequireFolders();
        if (file.Errors.Count == 0 && EpochFields.LackRows(file.Spec))
        {
            file = await new CodeCheck(terminal, cancel).ObserveAsync(file);
        }

        var spec = SpecInput.Read(file, terminal).Given.Clone();
        if (spec.Trial is { HasStartFrom: true } trial)
        {
            terminal.WriteNotice($"the runs start at step 0, not from {trial.StartFrom}");
            trial.ClearStartFrom();
            trial.ClearOrigin();
        }

        var counts = arguments.GetValue(VerifyArguments.Workers) is { Length: > 0 } given
            ? given
            : VerifyPlan.DefaultWorkerCounts(spec);
        if (WorkerCount.SuggestMoreShards(file.Resolved.Complete, workers: 2) is { } shards)
        {
            terminal.WriteInfo($"one shard allows only one worker; to compare several, set {shards}");
        }

        var kill = arguments.GetValue(VerifyArguments.Kill);
        var processes = arguments.GetValue(VerifyArguments.Processes);
        var steps = VerifyPlan.Steps(file.Resolved, arguments.GetValue(VerifyArguments.Steps));
        if (VerifyPlan.FindErrors(spec, counts, kill, processes, steps) is { Count: > 0 } errors)
        {
            throw new CommandException(ExitCode.Usage, [.. errors]);
        }

        var runtime = TrainingWay.Of(spec).Runtime;
        var machine = await LocalMachine.ResolveForServersAsync(
            arguments.GetValue(VerifyArguments.Devices) ?? DeviceChoice.All,
            runtime,
            terminal,
            cancel
        );
        RunCommand.CheckCores(spec, [machine]);
        if (machine.Gpus.Count == 0)
        {
            CpuInstructions.Select(hardwareClass: null); // as in a new divco run
        }

        var runs = VerifyPlan.PlanRuns(counts, kill, processes, steps);
        var kept = arguments.GetValue(VerifyArguments.Results);
        var folder = Path.GetFullPath(kept ?? Directory.CreateTempSubdirectory("divco-verify-").FullName);
        if (Directory.Exists(folder) && Directory.EnumerateFileSystemEntries(folder).Any())
        {
            // The runs would continue the trials of an earlier check.
            throw new CommandException(
                ExitCode.Usage,
                $"--results {kept}: is not empty; choose an empty or a new folder"
            );
        }

        // 2. Train one run after the other, because parallel runs would slow each other down.
        var results = new List<VerifiedRun>();
        var program = arguments.GetValue(Arguments.ServerPath);
        try
        {
            foreach (var run in runs)
            {
                terminal.WriteInfo($"run {results.Count + 1} of {runs.Count}: {run}");
                var training = new VerificationRun(
                    run,
                    VerifyPlan.SpecFor(spec, run),
                    program,
                    machine,
                    folder,
                    terminal
                );
                results.Add(await training.RunAsync(cancel));
                terminal.WriteInfo($"  weights_sha256 {results[^1].WeightsSha256}");
            }
        }
        finally
        {
            if (kept is null)
            {
                Deletion.Delete(new WorkingFolder(folder));
            }
        }

        // 3. Compare the runs. Open the device last, because this process then keeps memory of the GPU.
        var hardwareClass = (await LocalMachine.OpenFirstAsync(machine, runtime, cancel)).HardwareClass;
        var differing = RunComparison.FindDifferences(results);
        terminal.WriteReport(hardwareClass, results, differing);
        if (kept is not null)
        {
            terminal.WriteInfo($"checkpoints and logs in {Display.FormatPath(folder)}");
        }

        return differing.Count == 0 ? ExitCode.Ok : ExitCode.Failed;
    }
}
