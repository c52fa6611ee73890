using DivCo.Cli.LocalCluster;
using DivCo.Cli.Output;
using DivCo.Cluster.Options;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Torch;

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
    private const int Repetitions = 2;

    private static readonly TimeSpan _timeout = TimeSpan.FromMinutes(15);

    /// <summary>Tests all kinds of kernels with the sizes of a trial, such as its image size. Assumes that all GPUs are like the first one.</summary>
    /// <exception cref="CommandException">The devices are missing, or the test took more than 15 minutes.</exception>
    public static async Task<DeviceProbe> RunAsync(TrialSpec trial, DeviceChoice choice, CancellationToken cancel)
    {
        var (devices, _, error) = DeviceSlot.FindOnThisMachine(choice);
        if (error is not null)
        {
            throw new CommandException(ExitCode.Usage, $"--devices {choice}: {error}");
        }

        using var timeout = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        timeout.CancelAfter(_timeout);
        var limit = timeout.Token;
        try
        {
            return Of(
                await Computation.RunAsync(
                    () =>
                        KernelProbe.Run(
                            ShapeOf(trial),
                            LocalDevices.PlaceOf(devices[0]),
                            devices.Count,
                            Repetitions,
                            limit
                        ),
                    limit
                )
            );
        }
        catch (OperationCanceledException) when (!cancel.IsCancellationRequested)
        {
            throw new CommandException(
                ExitCode.Failed,
                $"the kernel test did not finish within {_timeout.TotalMinutes} minutes"
            );
        }
    }

    internal static DeviceProbe Of(ProbeResult result)
    {
        var differing = result
            .Kernels.Where(kernel => kernel.Differs.Count > 0)
            .ToLookup(kernel => kernel.IsDeterministic);
        return new(
            result.HardwareClass,
            result.Kernels.Count,
            [
                .. differing[false]
                    .Select(kernel => $"{kernel.Kernel} ({string.Join(", ", kernel.Differs).ToLowerInvariant()})"),
            ],
            [.. differing[true].Select(kernel => kernel.Kernel)]
        );
    }

    /// <summary>Returns the sizes of a trial. For sizes that the search chooses, uses small ones. Images become squares that the probe can halve.</summary>
    private static ProbeShape ShapeOf(TrialSpec trial)
    {
        var rows = trial.HasBatchSize && trial.Shards.HasData ? trial.BatchSize / trial.Shards.Data : 0;
        var model = trial.Model;
        return new(
            Math.Clamp(1 << int.Log2(Or(ImageSize.Of(model.ImageSize).Shorter, 32)), 8, 256),
            Or(model.Channels, 1),
            Or(model.Width, 16),
            Or(model.FeatureDim, 128),
            Or(rows, 16)
        );

        static int Or(int size, int fallback) => size > 0 ? size : fallback;
    }
}
