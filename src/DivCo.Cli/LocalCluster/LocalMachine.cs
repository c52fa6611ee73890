using System.Diagnostics;
using System.Runtime.InteropServices;
using System.Text.Json;
using DivCo.Cli.Output;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Rules;

namespace DivCo.Cli.LocalCluster;

/// <summary>Finds the devices of this machine, and recommends settings for them. Runs divco-server to find GPUs.</summary>
internal static class LocalMachine
{
    private const string Driver = "libcuda.so.1";
    private static readonly TimeSpan _timeout = TimeSpan.FromMinutes(1);

    /// <summary>
    /// Returns the devices that a choice such as <c>gpu</c> selects on this machine. Runs divco-server only if the choice may include GPUs.
    /// </summary>
    /// <exception cref="CommandException">The choice requires GPUs that are missing or can't be used. The message says why.</exception>
    public static async Task<DeviceChoice> ResolveDevicesAsync(
        DeviceChoice choice,
        string executable,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        if (!choice.DependsOnGpus || (!choice.NeedsGpus && !NativeLibrary.TryLoad(Driver, out _)))
        {
            return choice.Resolve(0, Environment.ProcessorCount);
        }

        var (gpus, unusable) = await CountGpusAsync(executable, cancel);
        if (unusable is not null && choice.NeedsGpus)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"--devices {choice}: {unusable}. To train without GPUs, use --devices cpu"
            );
        }

        if (choice.Gpus.Any(number => number >= gpus))
        {
            throw new CommandException(
                ExitCode.Usage,
                $"--devices {choice}: there is no cuda:{choice.Gpus.Max()}; this machine has {DeviceChoice.Cuda(Enumerable.Range(0, gpus))}"
            );
        }

        if (unusable is not null && gpus > 0)
        {
            terminal.WriteInfo($"training on CPU threads instead of GPUs: {unusable}");
        }

        return choice.Resolve(unusable is null ? gpus : 0, Environment.ProcessorCount);
    }

    /// <summary>
    /// Returns whether this machine trains on GPUs. Null if that isn't known: a GPU driver is installed, but divco-server, which could test the GPUs,
    /// is missing.
    /// </summary>
    /// <param name="executable">Path of divco-server. Null if divco-server isn't installed.</param>
    public static async Task<bool?> HasGpusAsync(string? executable, Terminal terminal, CancellationToken cancel)
    {
        if (executable is null)
        {
            return NativeLibrary.TryLoad(Driver, out _) ? null : false;
        }

        return (await ResolveDevicesAsync(DeviceChoice.All, executable, terminal, cancel)).Gpus.Count > 0;
    }

    /// <summary>
    /// Returns settings with which a sweep would train faster on this machine. Empty if there are none, or if it isn't known whether this machine has GPUs.
    /// </summary>
    /// <param name="complete">The spec with its defaults.</param>
    /// <param name="executable">Path of divco-server. Null if divco-server isn't installed.</param>
    public static async Task<IReadOnlyList<SpeedAdvice>> RecommendAsync(
        SweepSpec complete,
        string? executable,
        Terminal terminal,
        CancellationToken cancel
    ) => await HasGpusAsync(executable, terminal, cancel) is { } hasGpus ? SpeedAdvice.For(complete, hasGpus) : [];

    private static async Task<(int Gpus, string? Unusable)> CountGpusAsync(string executable, CancellationToken cancel)
    {
        using var process = Process.Start(
            new ProcessStartInfo(executable, ["devices", "--output", "json"])
            {
                RedirectStandardOutput = true,
                RedirectStandardError = true,
            }
        )!;
        using var timeout = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        timeout.CancelAfter(_timeout);
        try
        {
            var (output, errors) = (
                process.StandardOutput.ReadToEndAsync(timeout.Token),
                process.StandardError.ReadToEndAsync(timeout.Token)
            );
            await process.WaitForExitAsync(timeout.Token);
            using var answer = process.ExitCode == 0 ? JsonDocument.Parse(await output) : null;
            return answer is not null
                ? (
                    answer.RootElement.GetProperty("gpus").GetArrayLength(),
                    answer.RootElement.GetProperty("gpus_unusable").GetString()
                )
                : (0, $"'{executable} devices' exited with code {process.ExitCode}: {(await errors).Trim()}");
        }
        catch (OperationCanceledException) when (!cancel.IsCancellationRequested)
        {
            process.Kill(entireProcessTree: true);
            return (
                0,
                $"'{executable} devices' did not answer within {_timeout.TotalSeconds} s: the GPU driver may hang, check it with nvidia-smi"
            );
        }
    }
}
