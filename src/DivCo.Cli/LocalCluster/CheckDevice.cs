using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.LocalCluster;

/// <summary>
/// The device on which a command checks or measures a trial. If a check takes long, another
/// process tests its GPU. If that hangs too, the check moves on.
/// </summary>
/// <param name="results">The results folder, which knows the GPUs of other runs. Null for the usual one.</param>
internal sealed class CheckDevice(string? results, TrialRuntime runtime, Terminal terminal, CancellationToken cancel)
{
    private const double ShortestTestMinutes = 0.5,
        LongestTestMinutes = 1.5;

    private readonly ResultsLayout _layout = new(Path.GetFullPath(results ?? Arguments.UsualResults));

    /// <summary>Runs a check on the least used device.</summary>
    /// <param name="check">Gets the GPU, or null for the CPU, and a token that is cancelled if that GPU hangs.</param>
    /// <exception cref="CommandException">All GPUs hang.</exception>
    public async Task<T> RunAsync<T>(IEnumerable<DeviceSlot> slots, Func<Gpu?, CancellationToken, T> check)
    {
        var gpus = LocalMachine.Rank(slots.Select(slot => slot.Gpu).OfType<Gpu>().Distinct(), _layout);
        if (gpus.Count == 0)
        {
            return await Computation.RunAsync(() => check(null, cancel), cancel);
        }

        foreach (var gpu in gpus)
        {
            using var attempt = CancellationTokenSource.CreateLinkedTokenSource(cancel);
            var token = attempt.Token;
            var checking = Computation.RunAsync(() => check(gpu, token), cancel);
            var watching = FindHangAsync(gpu, token);
            await Task.WhenAny(checking, watching);
            if (checking.IsCompleted)
            {
                await attempt.CancelAsync();
            }

            if (await watching is not { } hang)
            {
                return await checking;
            }

            await attempt.CancelAsync();
            terminal.WriteNotice($"not using cuda:{gpu.Number}: {hang}");
        }

        throw new CommandException(ExitCode.Failed, "all chosen GPUs hang; reset them, or choose other devices");
    }

    /// <summary>Tests a GPU at growing intervals, and describes its hang. Null once it's cancelled.</summary>
    private async Task<string?> FindHangAsync(Gpu gpu, CancellationToken stop)
    {
        var minutes = ServerCommand.Configure([]).Settings.StallMinutes;
        var limit = TimeSpan.FromMinutes(Math.Clamp(minutes, ShortestTestMinutes, LongestTestMinutes));
        try
        {
            for (var pause = limit / 2; ; pause *= 2)
            {
                await Task.Delay(pause, stop);
                terminal.WriteNotice($"the check on {gpu} takes long; testing whether this GPU hangs");
                var failure = await TrainingHalf.Of(runtime).TestAsync(gpu, limit, stop);

                // Other failures prove nothing: the check may hold all memory of the GPU.
                if (failure is { HasHung: true })
                {
                    return failure.Message;
                }
            }
        }
        catch (OperationCanceledException)
        {
            return null;
        }
    }
}
