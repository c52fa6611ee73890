using System.CommandLine;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Cli.Verification;
using DivCo.Protocol;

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
        var spec = SpecInput.Read(SweepFile.Read(arguments.GetValue(Arguments.File)!).RequireFolders(), terminal);
        if (spec.Trial is { HasStartFrom: true } trial)
        {
            terminal.WriteRemark($"the runs start at step 0, not from {trial.StartFrom}");
            trial.ClearStartFrom();
            trial.ClearOrigin();
        }

        var counts = arguments.GetValue(VerifyArguments.Workers) is { Length: > 0 } given
            ? given
            : VerifyPlan.DefaultWorkerCounts(spec);
        var (kill, processes) = (
            arguments.GetValue(VerifyArguments.Kill),
            arguments.GetValue(VerifyArguments.Processes)
        );
        var steps = VerifyPlan.Steps(spec, arguments.GetValue(VerifyArguments.Steps));
        if (VerifyPlan.FindErrors(spec, counts, kill, processes, steps) is { Count: > 0 } errors)
        {
            throw new CommandException(ExitCode.Usage, [.. errors]);
        }

        var machine = await LocalMachine.ResolveDevicesAsync(
            arguments.GetValue(VerifyArguments.Devices) ?? DeviceChoice.All,
            terminal,
            cancel
        );
        var runs = VerifyPlan.PlanRuns(counts, kill, processes, steps);
        using var folder = new VerificationFolder(arguments.GetValue(VerifyArguments.Results));

        // 2. Train one run after the other, because parallel runs would slow each other down.
        var results = new List<VerifiedRun>();
        foreach (var run in runs)
        {
            terminal.WriteInfo($"run {results.Count + 1} of {runs.Count}: {run}");
            results.Add(
                await new VerificationRun(
                    run,
                    VerifyPlan.SpecFor(spec, run),
                    arguments.GetValue(Arguments.ServerPath),
                    machine,
                    folder.Path,
                    terminal
                ).RunAsync(cancel)
            );
            terminal.WriteInfo($"  weights_sha256 {results[^1].WeightsSha256}");
        }

        // 3. Compare the runs. Open the device last, because this process then keeps memory of the GPU.
        var device = await LocalMachine.OpenDeviceAsync(machine, terminal, cancel);
        var differing = RunComparison.FindDifferences(results);
        terminal.WriteReport(device.HardwareClass, results, differing);
        if (folder.Kept)
        {
            terminal.WriteInfo($"checkpoints and logs in {Display.FormatPath(folder.Path)}");
        }

        return differing.Count == 0 ? ExitCode.Ok : ExitCode.Failed;
    }
}
