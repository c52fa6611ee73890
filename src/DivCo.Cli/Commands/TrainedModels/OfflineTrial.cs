using System.CommandLine;
using DivCo.Api.V1;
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
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>A trial whose steps a command opens on this machine. It only reads the trial's results, and downloads what it needs from a cluster.</summary>
internal sealed class OfflineTrial(
    ClusterConnection connection,
    ParseResult arguments,
    Terminal terminal,
    CancellationToken cancel
) : IDisposable
{
    private const int MaxTrialBytes = 1 << 20;

    private readonly string _downloads = Path.Combine(Path.GetTempPath(), $"divco-{Guid.NewGuid():N}");

    public required Sweep Sweep { get; init; }

    public required Trial Trial { get; init; }

    /// <summary>The trial's checkpoints, oldest first.</summary>
    public required IReadOnlyList<Checkpoint> Kept { get; init; }

    /// <summary>The losses that the trial has reported, oldest first. A report has none if all updates so far were skipped.</summary>
    public required IReadOnlyList<StepReport> Reports { get; init; }

    /// <summary>The sweep's folder, which may be on another machine.</summary>
    public SweepFolder Folder => new(Sweep.Status.Results);

    public ParseResult CommandLine => arguments;

    public Terminal Terminal => terminal;

    public CancellationToken Cancel => cancel;

    private static string? DataRoot => Environment.GetEnvironmentVariable(KnownDataset.RootVariable);

    /// <exception cref="RpcException">There is no such trial.</exception>
    public static async Task<OfflineTrial> OpenAsync(
        ClusterConnection connection,
        TrialId id,
        ParseResult arguments,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        var kept = await connection.ListCheckpointsAsync($"{id}", cancel);
        using var history = connection.Sweeps.History(new() { TrialId = $"{id}" }, connection.CheckDeadline);
        var lines = await history.ResponseStream.ReadAllAsync(cancel).ToListAsync(cancel);
        var sweep = await connection.GetSweepAsync(id.Sweep, cancellationToken: cancel);
        var trial = await connection.GetTrialAsync($"{id}", cancel);
        return new(connection, arguments, terminal, cancel)
        {
            Sweep = sweep,
            Trial = trial,
            Kept = kept,
            Reports = [.. lines.GroupBy(line => line.Step, ToReport).OrderBy(report => report.Step)],
        };

        // A step that was trained again has several lines, and the last one counts.
        StepReport ToReport(int step, IEnumerable<MetricsReport> lines) =>
            new(
                step,
                lines
                    .Reverse()
                    .SelectMany(line => line.Metrics)
                    .Where(metric => TrainingWay.Of(sweep.Spec).IsOfBatch(metric.Key, trial))
                    .DistinctBy(metric => metric.Key)
                    .ToDictionary()
            );
    }

    /// <summary>Returns the trial's complete settings.</summary>
    /// <exception cref="CommandException">They can't be found, or are invalid.</exception>
    public async Task<TrialSpec> ReadSpecAsync()
    {
        var spec = SweepDefaults.Resolve(ResolvedSpec.Of(Sweep.Spec).Complete, Trial.Parameters);

        // The sweep's file may have changed since the trial began.
        if (TrialHash.Of(spec) != Trial.TrialHash && await FetchNearestAsync(step: 0) is { } checkpoint)
        {
            var file = new FileInfo(Path.Combine(checkpoint.Path, CheckpointFolder.TrialFile));
            spec =
                file.Length > MaxTrialBytes ? spec : TrialFile.Read(await File.ReadAllTextAsync(file.FullName, cancel));
        }

        if (TrialHash.Of(spec) != Trial.TrialHash)
        {
            throw new CommandException(
                ExitCode.Failed,
                $"the settings of {Trial.Id} are unknown: neither its sweep nor a checkpoint has those with the hash {Trial.TrialHash}"
            );
        }

        return SweepSpecRules.CheckResolved(spec) is [_, ..] violations
            ? throw new CommandException(
                ExitCode.Failed,
                [.. violations.Select(one => $"{Trial.Id} is invalid: {one}")]
            )
            : spec;
    }

    /// <summary>Throws unless the trial has trained a step.</summary>
    /// <param name="spec">The result of <see cref="ReadSpecAsync"/>.</param>
    /// <param name="allowsStart">True to allow the state from which the trial has started.</param>
    public void RequireTrained(TrialSpec spec, int step, bool allowsStart)
    {
        if (Trial.Changes.FirstOrDefault(change => step <= change.Step) is { } later)
        {
            throw new CommandException(
                ExitCode.NotFound,
                $"{Trial.Id} hasn't trained step {step} with its present code and data; that step belongs to {later.TrialId}, so name that trial"
            );
        }

        var start = StartFields.GetFirstStep(spec);
        var first = allowsStart ? start : start + 1;

        // Nobody knows how many steps a failed trial has made after its last report.
        var known = Math.Max(start, Trial.Step);
        var last = Trial.State == State.Failed ? Math.Min(Trial.Steps, known + spec.ReportEvery) : known;
        if (step >= first && step <= last)
        {
            return;
        }

        var hint = step < first && spec.HasStartFrom ? $"; the earlier ones belong to {spec.StartFrom}" : "";
        var allowed = first <= last ? $"name one from {first} to {last}" : "it hasn't reported any yet";
        throw new CommandException(ExitCode.NotFound, $"{Trial.Id} hasn't trained step {step}; {allowed}{hint}");
    }

    /// <summary>Returns the last checkpoint up to a step, or else the first one after it. Null if the trial has none.</summary>
    /// <exception cref="CheckpointException">Its manifest is gone or damaged.</exception>
    public async Task<WrittenCheckpoint?> FetchNearestAsync(int step)
    {
        if (Kept.Count == 0)
        {
            return null;
        }

        var nearest = Kept.LastOrDefault(one => one.Step <= step, Kept[0]);
        var path = connection.Folder is null ? Path.Combine(_downloads, Path.GetFileName(nearest.Name)) : nearest.Path;
        if (connection.Folder is null && !Directory.Exists(path))
        {
            var transfer = new Transfer(connection, terminal, cancel);
            await transfer.DownloadAsync(nearest, _downloads);
            await transfer.DownloadReadsAsync(TrialId.Parse(Trial.Id), path, _downloads);
        }

        SweepTrust.AcceptState(path, arguments);
        return new CheckpointFolder(path).Find(path, Trial.TrialHash);
    }

    /// <summary>Returns the path of a folder of the sweep on this machine. Null if the sweep doesn't have it.</summary>
    /// <param name="find">Returns the folder's path in a sweep's folder.</param>
    public async Task<string?> FetchFolderAsync(Func<SweepFolder, string> find)
    {
        if (connection.Folder is not null)
        {
            Folder.CheckLinks(find(Folder));
            return Directory.Exists(find(Folder)) ? find(Folder) : null;
        }

        try
        {
            var transfer = new Transfer(connection, terminal, cancel);
            return (await transfer.DownloadAsync(Sweep.Id, find(new SweepFolder("")), _downloads)).Path;
        }
        catch (ClientException e) when (e.StatusCode == StatusCode.NotFound)
        {
            return null;
        }
    }

    /// <summary>Returns the trial's settings with the paths that its code and its images have on this machine.</summary>
    /// <param name="trained">One of the trial's checkpoints. Null if it has none.</param>
    /// <inheritdoc cref="SweepTrust.Require" path="/exception"/>
    public TrainingConfig Locate(TrialSpec spec, CheckpointManifest? trained)
    {
        spec = SweepCall.Locate(Folder, spec);
        var sweep = connection.Folder is null ? new(_downloads) : Folder;
        var parsed = TrainingConfig.Parse(spec);
        var trustsCode = arguments.GetValue(Arguments.TrustCode);
        var config = TrainingHalf.Of(spec).LocateCode(parsed, sweep, RequireBundle);
        var given = arguments.GetValue(Arguments.Dataset);
        return OfflineCheckpoint.LocateImages(config, Folder, trained?.DatasetSha256, given);

        string RequireBundle() => SweepTrust.RequireStep(spec, sweep, sweep.Root, trustsCode);
    }

    /// <summary>Returns the training data. Null if the trial's step has its own Dataset.</summary>
    /// <param name="config">The result of <see cref="Locate"/>.</param>
    /// <param name="differs">Called if the data aren't those that the trial was trained on.</param>
    /// <inheritdoc cref="Locate" path="/param[@name='trained']"/>
    public async Task<Dataset?> OpenDatasetAsync(
        TrialSpec spec,
        TrainingConfig config,
        CheckpointManifest? trained,
        Action<string> differs
    )
    {
        var dataset = await Computation.RunAsync(
            () => TrainingHalf.Of(spec).OpenTrainingImages(trained?.KeepReader(config) ?? config),
            cancel
        );
        if (dataset is null)
        {
            return null;
        }

        var hasChanged = trained is null
            ? await IsOtherThanRecordedAsync()
            : Recomputation.HasOtherData(trained, dataset.Describe());
        if (hasChanged)
        {
            differs($"the data in {config.Dataset.Path ?? dataset.Name} aren't those that it was trained on");
        }

        return dataset;

        async Task<bool> IsOtherThanRecordedAsync()
        {
            var records = await FetchFolderAsync(sweep => Path.GetDirectoryName(sweep.DatasetPlaces)!);
            var request = DatasetRequest.For(TrainingConfig.Parse(spec), Split.Train, DataRoot);
            return records is not null
                && new DatasetRecord(new SweepFolder(Path.GetDirectoryName(records)!), DataRoot).IsOther(
                    request,
                    dataset
                );
        }
    }

    /// <summary>Chooses the device that is most likely to compute the trial's bits, and gives this process its CPU instructions.</summary>
    /// <inheritdoc cref="Locate" path="/param[@name='trained']"/>
    public async Task<DeviceChoice> ChooseDeviceAsync(TrialSpec spec, CheckpointManifest? trained)
    {
        var hardwareClass = trained?.HardwareClass;
        if (hardwareClass is null && connection.Folder is not null)
        {
            hardwareClass = CheckpointFolder.FindHardwareClass(Folder);
        }

        var named = arguments.GetValue(Arguments.OneDevice) ?? arguments.GetValue(Arguments.Devices);
        var choice = CpuInstructions.FindIn(hardwareClass) is null ? named ?? DeviceChoice.All : DeviceChoice.Cpu(1);
        var devices = await LocalMachine.ResolveDevicesAsync(choice, terminal, cancel, TrainingWay.Of(spec).Runtime);

        // Only divco run chooses instructions. Servers keep the default.
        if (devices.Gpus.Count == 0 && (hardwareClass is not null || connection.Folder is not null))
        {
            CpuInstructions.Select(hardwareClass);
        }

        return devices.Take(1);
    }

    public void Dispose()
    {
        if (Directory.Exists(_downloads))
        {
            Deletion.Delete(new WorkingFolder(_downloads));
        }
    }
}
