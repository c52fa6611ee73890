using System.CommandLine;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Cluster.ChildProcesses;
using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Rules;
using DivCo.Training.Torch;
using NetworkUse = DivCo.Training.Tasks.Exported.NetworkUse;

namespace DivCo.Cli.Commands;

/// <summary>
/// Checks a sweep's custom networks: tests their files, and whether they fit the trials' settings, such as the image size. <c>divco validate</c>,
/// <c>plan</c> and <c>run</c> use this class, so they accept the same networks.
/// </summary>
internal static class NetworkCheck
{
    /// <param name="devices">The networks run on the first of these devices. Null for a GPU if there is one.</param>
    /// <returns>The sweep file. Its errors and warnings now include those of the networks.</returns>
    public static async Task<SweepFile> RunAsync(SweepFile file, DeviceChoice? devices, CancellationToken cancel)
    {
        var networks = NetworkFields.ValuesIn(file.Spec).ToLookup(network => NetworkFields.IsUpload(network.Value));
        if (!networks[false].Any())
        {
            return file;
        }

        try
        {
            _ = TorchInstallation.Current;
        }
        catch (TorchUnusableException e)
        {
            return file.With([], [new Violation("trial.model", $"custom networks were not checked: {e.Message}")]);
        }

        // Skip fields that already have an error, such as a missing file.
        var fields = networks[false]
            .Where(one => file.Errors.All(error => error.Field != one.Field))
            .DistinctBy(one => one.Value)
            .ToList();
        var tests = fields.ConvertAll(one => new NetworkTest(
            one.Value,
            NetworkFields.OnlyEvaluates(file.Spec, one.Value) ? NetworkUse.Evaluation : NetworkUse.Training
        ));

        // If the file has other errors, its settings can't be used. The user still sees the errors of the tests.
        var (comparison, omission) =
            file.Errors.Count == 0 ? await PrepareComparisonAsync(file, devices ?? DeviceChoice.All, cancel) : default;
        var report = await NetworkInspection.RunAsync(tests, comparison, cancel);
        List<NetworkFinding> found =
        [
            .. fields.Zip(report.Verdicts).SelectMany(one => Describe(one.First.Field, one.First.Value, one.Second)),
            .. report.Findings,
        ];
        if (report.Failure is { } failure)
        {
            found.Add(new("trial.model", $"can't check the custom networks: {failure}", IsError: true));
        }

        if (omission is not null)
        {
            found.Add(NetworkFinding.NotTriedOnGpu(omission));
        }

        // The comparison repeats some errors of the tests.
        var violations = found
            .DistinctBy(one => one.Message)
            .ToLookup(one => one.IsError, one => new Violation(one.Field, one.Message));
        return file.With(violations[true], violations[false]);
    }

    /// <summary>Creates the hidden command that the child process of a <see cref="NetworkInspection"/> runs.</summary>
    public static Command CreateChildCommand(Invocation invoke)
    {
        var command = new Subcommand(
            NetworkInspection.Command,
            Computes.Always,
            "Used by divco itself, to try networks in a separate process."
        )
        {
            Hidden = true,
        };
        return command.WithAction(invoke, (_, terminal, _) =>
        {
            terminal.Out.WriteLine(NetworkInspection.RunHere(Console.OpenStandardInput()));
            return Task.FromResult(ExitCode.Ok);
        });
    }

    /// <returns>The comparison, and the reason why it uses no GPU. The reason is null if it uses one, or if that makes no difference.</returns>
    private static async Task<(NetworkComparison?, string?)> PrepareComparisonAsync(
        SweepFile file,
        DeviceChoice devices,
        CancellationToken cancel
    )
    {
        var sweep = SweepDefaults.Apply(file.Spec);
        var (slots, unused, omission) = await LocalMachine.FindAsync(devices, cancel);
        var gpu = slots.Count > 0 ? slots[0].Gpu : null;
        if (
            gpu is null
            && devices.DependsOnGpus
            && NetworkComparison.SelectTrials(sweep).Any(trial => trial.Precision == "bf16")
        )
        {
            omission ??=
                $"{unused ?? "this machine has none"}; GPUs choose other types in bf16; if GPUs will train them, run divco validate there";
        }

        // Networks with a hash are on a server, which checks them itself.
        var uploads = NetworkFields.ValuesIn(sweep).Select(network => network.Value).Where(NetworkFields.IsUpload);
        var dataRoot = Environment.GetEnvironmentVariable(DatasetCatalog.DataRootVariable);
        return (new(sweep, gpu, dataRoot) { Unusable = [.. uploads] }, omission);
    }

    private static IEnumerable<NetworkFinding> Describe(string field, string path, NetworkVerdict verdict)
    {
        var name = Path.GetFileName(path);
        var errors = verdict.Error?.Split('\n', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries)
            ?? [];
        return errors
            .Select(line => new NetworkFinding(field, $"{name} cannot be used: {line}", IsError: true))
            .Concat(verdict.Warnings.Select(line => new NetworkFinding(field, $"{name}: {line}", IsError: false)));
    }
}
