using System.Text.Json.Nodes;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Protocol;
using DivCo.Training.Rules;

namespace DivCo.Cli.Commands;

/// <summary>
/// Checks a sweep's custom networks. For this, divco-server loads their files, and tests whether they fit the trials' settings, such as the image size.
/// <c>divco validate</c> and <c>divco run</c> use this class, so they accept the same networks.
/// </summary>
internal static class NetworkCheck
{
    /// <param name="serverPath">Path of divco-server. Null to use the one next to divco.</param>
    /// <returns>The sweep file. Its errors and warnings now include those of the networks.</returns>
    public static async Task<SweepFile> RunAsync(SweepFile file, string? serverPath, CancellationToken cancel)
    {
        if (!NetworkFields.ValuesIn(file.Spec).Any(network => !NetworkFields.IsHash(network.Value)))
        {
            return file;
        }

        if (ServerExecutable.Locate(serverPath) is not { } executable)
        {
            var reason = "custom networks were not checked, because divco-server is not installed on this machine";
            return file.With([], [new Violation("trial.model", reason)]);
        }

        List<string> output = [],
            errors = [];
        // If the file has other errors, its settings can't be used. Then test the networks without the settings, so that the user sees all errors at
        // once.
        var isValid = file.Errors.Count == 0;
        var end = await OfflineServer.RunAsync(
            executable,
            isValid ? ["networks"] : ["networks", "--test-only"],
            SweepJson
                .Message(isValid ? SweepDefaults.Apply(file.Spec) : NetworkFields.KeepOnlyNetworks(file.Spec))!
                .ToJsonString(),
            output.Add,
            errors.Add,
            cancel
        );
        if (end != ExitCode.Ok)
        {
            var reason = $"can't check the custom networks: {string.Join(' ', errors)}";
            return file.With([new Violation("trial.model", reason)], []);
        }

        var found = JsonNode
            .Parse(string.Concat(output))!
            .AsArray()
            .ToLookup(
                one => one!["is_error"]!.GetValue<bool>(),
                one => new Violation(one!["field"]!.GetValue<string>(), one["message"]!.GetValue<string>())
            );
        // Skip fields that already have an error, for example because their file is missing.
        var known = file.Errors.Select(error => error.Field).ToHashSet();
        return file.With(found[true].Where(error => !known.Contains(error.Field)), found[false]);
    }
}
