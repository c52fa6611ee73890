using System.Diagnostics;
using System.Text.Json;
using DivCo.Cli.Output;
using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Cli.Verification;

/// <summary>Results of the kernel test, which checks whether this machine's kernels always compute the same bits from the same input.</summary>
/// <param name="NonDeterministic">
/// Kernels that gave different bits for the same input, each with the conditions under which this happened.
/// </param>
/// <param name="AlignmentDependent">Kernels that gave different bits only at a memory alignment that training never uses.</param>
internal sealed record DeviceProbe(
    string HardwareClass,
    int Kernels,
    IReadOnlyList<string> NonDeterministic,
    IReadOnlyList<string> AlignmentDependent
)
{
    private static readonly TimeSpan _timeout = TimeSpan.FromMinutes(15);

    /// <summary>
    /// Tests all kinds of kernels with the sizes of a trial, such as its image size. For sizes that the search chooses, uses the server's
    /// defaults.
    /// </summary>
    /// <exception cref="CommandException">The test failed or took more than 15 minutes. The message contains the errors of the test.</exception>
    public static async Task<DeviceProbe> RunAsync(
        string executable,
        TrialSpec trial,
        DeviceChoice devices,
        CancellationToken cancel
    )
    {
        string[] arguments = ["probe", "--devices", $"{devices}", .. Sizes(trial)];
        using var process = Process.Start(
            new ProcessStartInfo(executable, arguments) { RedirectStandardOutput = true, RedirectStandardError = true }
        )!;
        using var timeout = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        timeout.CancelAfter(_timeout);
        try
        {
            var (output, error) = (
                process.StandardOutput.ReadToEndAsync(timeout.Token),
                process.StandardError.ReadToEndAsync(timeout.Token)
            );
            await process.WaitForExitAsync(timeout.Token);
            var (stdout, stderr) = (await output, await error);
            return process.ExitCode == 0
                ? Parse(stdout)
                : throw new CommandException(
                    ExitCode.Failed,
                    $"the kernel test exited with code {process.ExitCode}: {stderr.Trim()}"
                );
        }
        catch (OperationCanceledException) when (!cancel.IsCancellationRequested)
        {
            throw new CommandException(
                ExitCode.Failed,
                $"the kernel test did not finish within {_timeout.TotalMinutes} minutes"
            );
        }
        finally
        {
            process.Kill(entireProcessTree: true); // does nothing if the process has already exited
        }
    }

    internal static DeviceProbe Parse(string json)
    {
        try
        {
            using var document = JsonDocument.Parse(json);
            var kernels = document
                .RootElement.GetProperty("kernels")
                .EnumerateArray()
                .Select(kernel =>
                    (
                        Name: kernel.GetProperty("name").GetString()!,
                        Deterministic: kernel.GetProperty("deterministic").GetBoolean(),
                        Differs: string.Join(
                            ", ",
                            kernel.GetProperty("differs").EnumerateArray().Select(condition => condition.GetString())
                        )
                    )
                )
                .ToList();
            return new(
                document.RootElement.GetProperty("hardware_class").GetString()!,
                kernels.Count,
                [
                    .. kernels
                        .Where(kernel => !kernel.Deterministic)
                        .Select(kernel => $"{kernel.Name} ({kernel.Differs})"),
                ],
                [
                    .. kernels
                        .Where(kernel => kernel.Deterministic && kernel.Differs.Length > 0)
                        .Select(kernel => kernel.Name),
                ]
            );
        }
        catch (Exception failure) when (failure is JsonException or KeyNotFoundException or InvalidOperationException)
        {
            throw new CommandException(
                ExitCode.Failed,
                $"the kernel test returned an invalid result: {failure.Message}"
            );
        }
    }

    private static IEnumerable<string> Sizes(TrialSpec trial)
    {
        var rows = trial.HasBatchSize && trial.Shards.HasData ? trial.BatchSize / trial.Shards.Data : 0;
        (string Option, int Size)[] sizes =
        [
            ("--image-size", trial.Model.ImageSize),
            ("--channels", trial.Model.Channels),
            ("--width", trial.Model.Width),
            ("--feature-dim", trial.Model.FeatureDim),
            ("--rows", rows),
        ];
        return sizes.Where(size => size.Size > 0).SelectMany(size => (string[])[size.Option, $"{size.Size}"]);
    }
}
