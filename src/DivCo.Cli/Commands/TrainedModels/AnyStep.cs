using System.CommandLine;
using System.Globalization;
using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary>The rule that makes a checkpoint of any step that a trial has trained: it's kept, or was recomputed before, or is recomputed now.</summary>
internal static class AnyStep
{
    /// <summary>Opens the trial of an address, if that names a step by a number and the trial has no checkpoint there. Otherwise returns null.</summary>
    public static async Task<(OfflineTrial Trial, int Step)?> FindUnsavedAsync(
        ClusterConnection connection,
        CheckpointAddress address,
        ParseResult arguments,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        if (!int.TryParse(address.Step, NumberStyles.None, CultureInfo.InvariantCulture, out var step))
        {
            return null;
        }

        var id = address.ChooseTrial(await connection.GetSweepAsync(address.Sweep, cancellationToken: cancel));
        var isKept = (await connection.ListCheckpointsAsync($"{id}", cancel)).Any(kept => kept.Step == step);
        return isKept ? null : (await OfflineTrial.OpenAsync(connection, id, arguments, terminal, cancel), step);
    }

    /// <summary>Returns the checkpoint of a step. One that the trial has kept on a cluster lasts until <paramref name="trial"/> is disposed.</summary>
    /// <exception cref="CommandException">The trial hasn't trained the step, its code isn't trusted, or its bits can't be had here.</exception>
    public static async Task<WrittenCheckpoint> OpenAsync(OfflineTrial trial, int step)
    {
        if (trial.Kept.Any(kept => kept.Step == step))
        {
            return (await trial.FetchNearestAsync(step))!;
        }

        var isAccepted = trial.CommandLine.GetValue(Arguments.Inexact);
        var earlier = new RecomputedSteps(trial, areApproximate: false).FindLast(step, step);
        if (earlier is null && isAccepted)
        {
            earlier = new RecomputedSteps(trial, areApproximate: true).FindLast(step, step);
        }

        if (earlier is not null)
        {
            trial.Terminal.WriteNotice($"using step {step} of {trial.Trial.Id}, which was recomputed before");
            return earlier;
        }

        var refusal = isAccepted ? null : $"step {step} of {trial.Trial.Id} can't be recomputed exactly";
        return await RecomputeAsync(trial, step, new Differences(refusal));
    }

    /// <summary>Checks what can be known before any step is computed, and calls <paramref name="use"/> with a new replica on this machine.</summary>
    /// <param name="trained">One of the trial's checkpoints. Null if it has none.</param>
    /// <param name="begin">Called after the checks.</param>
    /// <param name="recording">Gets the messages to a step's child. Null to keep none.</param>
    public static async Task<T> ComputeAsync<T>(
        OfflineTrial trial,
        TrialSpec spec,
        CheckpointManifest? trained,
        Differences differences,
        Action begin,
        Func<Recomputation, T> use,
        StepRecording? recording = null
    )
    {
        var config = trial.Locate(spec, trained);
        if (trial.Trial.Inexact)
        {
            differences.Add(
                "it's inexact, because it has exact: false, has had other libraries, or was resumed with --inexact"
            );
        }

        if (trained is null && trial.Reports.All(report => report.Metrics.Count == 0))
        {
            differences.Add("it has neither a checkpoint nor a reported loss to compare with");
        }

        var devices = await trial.ChooseDeviceAsync(spec, trained);
        var (hardwareClass, createReplica) = await OpenDeviceAsync(trial, spec, config, devices, recording);
        if (trained is not null && Recomputation.CompareDevice(trained, hardwareClass) is { } reason)
        {
            differences.Add(reason);
        }

        var dataset = await trial.OpenDatasetAsync(spec, config, trained, differences.Add);
        begin();
        return await Computation.RunAsync(Compute, trial.Cancel);

        T Compute()
        {
            try
            {
                using var replica = createReplica(dataset);
                return use(
                    new(replica, trial.Reports, differences.Add, trial.Cancel)
                    {
                        TrialId = trial.Trial.Id,
                        TrialHash = trial.Trial.TrialHash,
                        Trial = TrialFile.Write(spec),
                        Progress = share => trial.Terminal.ShowProgress("recomputing", share),
                    }
                );
            }
            catch (ChildException) when (trial.Cancel.IsCancellationRequested)
            {
                throw new OperationCanceledException(trial.Cancel);
            }
        }
    }

    /// <summary>Returns the warning for a checkpoint that only approximates its step. Null for any other.</summary>
    public static string? WarnOfApproximation(CheckpointManifest manifest) =>
        manifest.Approximation is { } reason
            ? $"warning: this is only an approximation of step {manifest.Step} of {manifest.TrialId}: {reason}"
            : null;

    private static async Task<WrittenCheckpoint> RecomputeAsync(OfflineTrial trial, int step, Differences differences)
    {
        var spec = await trial.ReadSpecAsync();
        trial.RequireTrained(spec, step, allowsStart: true);
        var nearest = await trial.FetchNearestAsync(step);
        var start = nearest?.Manifest.Step <= step ? nearest : null;
        var exact = new RecomputedSteps(trial, areApproximate: false);
        CreateCache();

        // A recomputed checkpoint has no proof, so only a later report can show that the step has changed since.
        if (trial.Reports.Any(report => report.Step >= step))
        {
            start = exact.FindLast((start?.Manifest.Step ?? 0) + 1, step) ?? start;
        }

        var first = start?.Manifest.Step ?? StartFields.GetFirstStep(spec);
        if (trial.Trial.Changes is [.., var change] && first < change.Step)
        {
            differences.Add(
                $"its code or data changed after step {change.Step}, and it has no checkpoint left between that step and this one"
            );
        }

        var source = start is null && spec.HasOrigin ? await FindSourceAsync(trial, spec) : null;
        return await ComputeAsync(trial, spec, nearest?.Manifest, differences, Announce, Recompute);

        void Announce()
        {
            var steps = Recomputation.FindEnd(trial.Reports, step) - first;
            trial.Terminal.WriteNotice(
                $"{trial.Trial.Id} has no checkpoint at step {step}; recomputing it from step {first} takes {CountText.Format(steps, "step")}{DescribeTime(trial, spec, steps)}"
            );
        }

        WrittenCheckpoint Recompute(Recomputation recomputation)
        {
            if (source is not null)
            {
                SweepTrust.AcceptState(source, trial.CommandLine);
            }

            if (nearest is not null)
            {
                recomputation.CheckBuild(nearest, source is null ? null : (source, spec.Origin));
            }

            if (start is not null)
            {
                recomputation.Load(start);
            }
            else if (source is not null)
            {
                recomputation.StartFrom(source, spec.Origin);
            }

            return recomputation.Save(step, () =>
                (new RecomputedSteps(trial, differences.First is not null).Folder, differences.First)
            );
        }
    }

    /// <summary>Returns the folder of the checkpoint from which a trial has started.</summary>
    private static async Task<string> FindSourceAsync(OfflineTrial trial, TrialSpec spec) =>
        await trial.FetchFolderAsync(sweep => sweep.GetSource(spec.Origin))
        ?? throw new CommandException(
            ExitCode.NotFound,
            $"the checkpoint that {trial.Trial.Id} has started from is gone; restore {trial.Folder.GetSource(spec.Origin)}, or name a step after one of the trial's checkpoints"
        );

    private static async Task<(string HardwareClass, Func<Dataset?, Replica> CreateReplica)> OpenDeviceAsync(
        OfflineTrial trial,
        TrialSpec spec,
        TrainingConfig config,
        DeviceChoice devices,
        StepRecording? recording
    )
    {
        var device = await LocalMachine.OpenFirstAsync(devices, TrainingWay.Of(spec).Runtime, trial.Cancel);
        var resources = trial.Sweep.Spec.Resources ?? new();
        return (device.HardwareClass, dataset =>
            device.CreateReplica(config, dataset, resources, recording, trial.Cancel)
        );
    }

    /// <summary>Estimates the time for one device from the trial's last measured speed. Empty if it has none.</summary>
    private static string DescribeTime(OfflineTrial trial, TrialSpec spec, int steps)
    {
        var workers = Math.Max(trial.Trial.Devices.Count, WorkerCount.FindLeast(trial.Sweep.Spec.Resources));
        var seconds = (double)steps * spec.BatchSize * workers / (trial.Trial.Metric(MetricNames.SamplesPerS) ?? 0);
        return seconds is >= 0 and < 1e8
            ? $", about {Display.Format(TimeSpan.FromSeconds(Math.Ceiling(seconds)))} at the speed of one of its devices"
            : "";
    }

    /// <summary>Fails before the steps are computed, if they couldn't be kept.</summary>
    private static void CreateCache()
    {
        try
        {
            Directory.CreateDirectory(CacheFolder.Steps);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new CommandException(
                ExitCode.Failed,
                $"a recomputed step can't be kept in {CacheFolder.Steps}: {e.Message}; name another folder with {CacheFolder.Variable}"
            );
        }
    }
}
