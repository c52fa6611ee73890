using System.Diagnostics;
using System.Security.Cryptography;
using DivCo.Api.V1;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Grpc.Core;

namespace DivCo.Cli.Verification;

/// <summary>Execution of one planned run, in its own server processes.</summary>
/// <param name="machine">Devices to use.</param>
/// <param name="root">Folder in which each run creates its own folder.</param>
internal sealed class VerificationRun(
    PlannedRun plan,
    ResolvedSpec spec,
    string? executable,
    DeviceChoice machine,
    string root,
    Terminal terminal
)
{
    private const string Id = "verify";
    private const string WeightsFile = "weights.safetensors";

    /// <summary>A run without progress for this long has failed. A single step of a large network on one thread takes minutes.</summary>
    private static readonly TimeSpan _silence = TimeSpan.FromMinutes(30);

    /// <exception cref="CommandException">The run didn't reach its last step, or no process was killed although the plan requires it.</exception>
    public async Task<VerifiedRun> RunAsync(CancellationToken cancel)
    {
        using var folder = new ResultsFolder(Path.Combine(root, plan.Name), cancel);
        await folder.ReserveSweepAsync(Id, terminal.WriteInfo, cancel);
        var seconds = 0.0;
        var trial = new Trial();
        foreach (var stage in plan.Stages)
        {
            (var spent, trial) = await RunStageAsync(stage, folder, cancel);
            seconds += spent;
        }

        var path = Path.Combine(trial.Checkpoint.Path, WeightsFile);
        await using var weights = File.OpenRead(path);
        var sha256 = Convert.ToHexStringLower(await SHA256.HashDataAsync(weights, cancel));
        return sha256 == trial.Checkpoint.WeightsSha256
            ? new VerifiedRun(plan, trial.Checkpoint.Step, sha256, trial.Checkpoint.StateSha256, Math.Round(seconds, 3))
            : throw Failed(
                $"the SHA-256 of {path} is {sha256}, but the checkpoint says {trial.Checkpoint.WeightsSha256}"
            );
    }

    private async Task<(double Seconds, Trial Trial)> RunStageAsync(
        PlannedStage stage,
        ResultsFolder folder,
        CancellationToken cancel
    )
    {
        var options = DeviceAssignment
            .Assign(machine, stage.Devices.Select(workers => workers * WorkerCount.FindMostThreads(spec.Complete)))
            .Select(
                (devices, i) =>
                    new LocalServerOptions(executable, $"silo-{i}", folder, $"{devices}")
                    {
                        Code = SweepCode.Of(spec.Complete),
                        StopAfterStep = stage.StopAfter,
                        // Kill the process in the middle of a gradient exchange, when some ranks may finish the update and others can't.
                        KillPoint =
                            i == 0 && stage.KillAtUpdate is { } update
                                ? $"device=silo-0/,update={update},phase=after_first_chunk"
                                : null,
                    }
            );
        await using var servers = await ServerGroup.StartAsync([.. options], terminal.WriteInfo, cancel);
        servers.MayBeKilled = true; // no clean shutdown needed: nobody uses the state of a failed run
        using var connection = servers.Connect(cancel);
        var begun = Stopwatch.GetTimestamp();
        await new ChosenSweep(Id, spec, Call: null).StartHereAsync(connection, terminal, cancel);
        var trial = await WaitForEndAsync(servers, cancel);
        servers.MayBeKilled = false;
        if (stage.KillAtUpdate is { } killed && servers.Crashes == 0)
        {
            throw Failed($"the trial ended, but no process was killed in update {killed}");
        }

        return trial.Checkpoint?.Step == stage.StopAfter
            ? (Stopwatch.GetElapsedTime(begun).TotalSeconds, trial)
            : throw Failed(
                $"the trial ended without a checkpoint of step {stage.StopAfter} (of {trial.Steps}): {trial.Reason}"
            );
    }

    /// <summary>Waits until the trial ends, even if servers die. The servers stop the trial after the last step of the current stage.</summary>
    private async Task<Trial> WaitForEndAsync(ServerGroup servers, CancellationToken cancel)
    {
        using var silence = CancellationTokenSource.CreateLinkedTokenSource(cancel, servers.GaveUp);
        silence.CancelAfter(_silence);
        try
        {
            var last = new Sweep();
            var progress = new ProgressClock(terminal.Time, startsDue: true);
            await foreach (var sweep in servers.FollowAsync(Id, silence.Token))
            {
                silence.CancelAfter(_silence);
                last = sweep;
                var line = sweep.Status.Trials is [{ Step: > 0 } trial] ? $"  step {trial.Step}" : "";
                if (terminal.IsInteractive)
                {
                    terminal.ShowProgress(line);
                }
                else if (progress.TryTake(line))
                {
                    terminal.WriteInfo(line);
                }
            }

            return last.Status.State is State.Stopped or State.Succeeded && last.Status.Trials is [var only]
                ? only
                : throw Failed(
                    $"{last.Status.State.Describe()}: {last.Status.Trials.FirstOrDefault()?.Reason ?? last.Status.Reason}"
                );
        }
        catch (Exception end)
            when (!cancel.IsCancellationRequested
                && silence.IsCancellationRequested
                && end is OperationCanceledException or RpcException
            )
        {
            throw Failed(servers.Failure?.Message ?? $"no progress for {_silence.TotalMinutes} minutes");
        }
    }

    private CommandException Failed(string reason) =>
        new(ExitCode.Failed, $"{plan} failed: {reason}; to keep the logs, add --results FOLDER");
}
