using System.CommandLine;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Protocol;
using DivCo.Training.Data.Folders;
using DivCo.Training.Settings;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco first-trial</c>: prints the arguments of a sweep's first trial. <c>divco.run</c> constructs a step's class with them to pack it.
/// </summary>
internal static class FirstTrialCommand
{
    public static readonly Option<string?> ForRun = new("--for-run")
    {
        Description = "Before you pack, also check that divco run would get its devices and this results folder",
        HelpName = "folder",
    };

    /// <summary>Stands for the step, which isn't packed yet. The rules take it for the hash of a file on a server.</summary>
    private static readonly string _notPacked = new('0', 64);

    public static async Task RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var snapshot = new FolderSnapshot();
        var source = await SweepSource.ReadAsync(arguments, terminal, cancel);
        var draft = source.Given.Change(FieldChanges.Create(PythonStepFields.Path, _notPacked));
        var file = (source with { Given = draft }).Resolve();

        // Only the packed step knows its goals.
        file = file with { Errors = [.. file.Errors.Where(error => !CodePacker.IsAboutGoal(error.Field))] };

        // The command that trains the sweep prints the warnings.
        var spec = SweepDefaults.Apply(SpecInput.Read(file with { Warnings = [] }, terminal));
        if (arguments.GetValue(ForRun) is { } results && SlurmJob.Current is null)
        {
            var machine = await LocalMachine.ResolveDevicesAsync(
                arguments.GetValue(Arguments.OneDevice) ?? DeviceChoice.All,
                terminal,
                cancel,
                TrialRuntime.Python
            );
            RunCommand.CheckDevices(spec, machine.Count, $"--devices {machine}");
            ResultsFolder.ThrowIfUsed(results);
        }

        var trial = CodePacker.DescribeTrials(spec);
        terminal.WriteResult(trial, trial.ToJsonString());
    }
}
