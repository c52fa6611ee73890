using System.Text.Json;
using DivCo.Cluster.Options;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Checkpoints;
using DivCo.Training.Python;
using DivCo.Training.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>
/// The index of trained trials in the results folder. It finds earlier trials with the same weights, and copies their
/// results. For each trial with a checkpoint, there is a small file <c>INDEX-SWEEP</c> in <c>.divco/trained</c>,
/// in a folder named after the trial's <see cref="ResultReuse.KeyOf"/>. Before results are reused, the checkpoints
/// themselves are checked. So a wrong or missing file costs time, but never gives a wrong result.
/// </summary>
internal sealed class ReuseIndex(ServerOptions options, TimeProvider time, ILogger log)
{
    private const int MaxBytes = 1 << 20;

    /// <summary>Records that a trial has checkpoints that others can reuse.</summary>
    /// <param name="took">Training time of the trial, from its first step on. Null if that's unknown.</param>
    /// <param name="sweepName">See <see cref="TrialOrder.SweepName"/>.</param>
    /// <param name="owner">See <see cref="TrialOrder.Owner"/>.</param>
    public void Add(TrialId id, TrialSpec trial, TimeSpan? took, string? sweepName = null, string? owner = null)
    {
        var code = ReadCode(id, trial);
        var folder = FolderOf(trial, code);
        try
        {
            Directory.CreateDirectory(folder);
            var file = Path.Combine(folder, $"{id.Index}-{id.Sweep}");
            var version = ReadEntry(file)?.MetricsVersion ?? MetricNames.Version;
            var entry = new Entry(TrialFile.Write(trial), version, took, sweepName, owner, code);
            AtomicFile.Write(file, JsonSerializer.Serialize(entry));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            log.LogWarning(
                "{Trial}: can't record its results for reuse, so the same trial will be trained again: {Message}",
                id,
                e.Message
            );
        }
    }

    /// <summary>Finds other trials with the same key, see <see cref="ResultReuse.KeyOf"/>.</summary>
    /// <param name="except">Trials to skip.</param>
    public IReadOnlyList<TrainedTrial> Find(TrialId id, TrialSpec trial, IReadOnlyList<TrialId> except) =>
        [
            .. from other in List(id, trial)
            where other.Id != id && !except.Contains(other.Id)
            let found = Read(other.Id, other.File)
            where found is not null
            select found,
        ];

    /// <summary>Returns a remark if a trial repeats an earlier one whose checkpoints a user has deleted. Otherwise null.</summary>
    public string? FindDeleted(TrialId id, TrialSpec trial) =>
        List(id, trial)
            .Where(other => options.GetSweepFolder(other.Id.Sweep).IsDeleted(other.Id.Index))
            .Select(other => $"trains again: {other.Id} had the same settings, but its checkpoints were deleted")
            .FirstOrDefault();

    /// <summary>Compares a trial's new checkpoint with those of other trials, see <see cref="ResultReuse.FindDifference"/>.</summary>
    public string? FindDifference(TrialId id, TrialOrder order, string checkpoint)
    {
        if (ResultReuse.NeedsProof(order.Trial))
        {
            return null; // a file that it reads may have changed
        }

        var others = Find(id, order.Trial, except: []);
        var folder = new CheckpointFolder(options.GetTrialFolders(id).Checkpoints, time);
        return others.Count > 0 && FindCheckpoint(folder, checkpoint, order.TrialHash) is { } own
            ? ResultReuse.FindDifference(order.Trial, own.Manifest, others)
            : null;
    }

    /// <summary>Reads a trial's metrics.jsonl. Empty if the file is gone.</summary>
    public async Task<IReadOnlyList<MetricsLine>> ReadHistory(TrialId id) =>
        await new MetricsReader(options.GetTrialFolders(id).Metrics, afterStep: 0)
            .Read(CancellationToken.None)
            .ToListAsync()
            .ConfigureAwait(false);

    /// <summary>
    /// Copies the results of an earlier trial to the folder of the trial that reuses them. Returns null if the results are gone or can't be written.
    /// </summary>
    public ReusedResults? CopyResults(TrialId id, TrialOrder order, Reusable found)
    {
        const uint epoch = 0; // marks the copies as borrowed, so that the trial doesn't take them for its own work after a crash
        var from = options.GetTrialFolders(found.From);
        var to = options.GetTrialFolders(id);
        var claim = options.GetClaim(id.Sweep, order.Identity);
        var theirs = new CheckpointFolder(from.Checkpoints, time);
        var own = new CheckpointFolder(to.Checkpoints, time, claim);
        var facts = new CheckpointFacts(
            id.ToString(),
            order.TrialHash,
            epoch,
            "",
            new Dictionary<string, double>(),
            TrialFile.Write(order.Trial)
        );
        List<CheckpointEntry> taken = [];
        try
        {
            to.CheckLinks();
            foreach (var checkpoint in found.Start is { } start ? found.Checkpoints.Append(start) : found.Checkpoints)
            {
                taken.Add(CheckpointEntry.From(own.LinkFrom(theirs, checkpoint, facts)));
            }

            List<MetricsLine> reports = [.. found.Reports.Select(line => line with { Epoch = epoch })];
            var steps = taken.Select(entry => entry.Step).ToHashSet();
            claim.Write(to.Samples, pinned => CopyPictures(order.Trial, from, pinned, found.Step));
            return new ReusedResults(
                found,
                [
                    .. taken
                        .Take(found.Checkpoints.Count)
                        .Concat(ResultReuse.MetricsOfDropped(reports, steps, epoch))
                        .OrderBy(entry => entry.Step),
                ],
                found.Start is null ? null : taken[^1],
                reports
            )
            {
                Skips = [.. SkipFile.Read(from.Skips).Where(skip => skip.Step <= found.Step)],
            };
        }
        catch (Exception e) when (e is CheckpointException or IOException or UnauthorizedAccessException)
        {
            log.LogWarning("{Trial} can't take the results of {Earlier}: {Message}", id, found.From, e.Message);
            return null;
        }
    }

    /// <summary>
    /// Copies the sample images of the steps at which this trial writes checkpoints, of its start, and of the last step, because the trial may be stopped there.
    /// </summary>
    private static void CopyPictures(TrialSpec trial, TrialFolders from, string to, int lastStep)
    {
        Directory.CreateDirectory(to);
        foreach (var (step, path) in from.ListPictures())
        {
            var isStart = step == StartFields.GetFirstStep(trial);
            if (isStart || step == lastStep || (step < lastStep && ResultReuse.HasCheckpoint(trial, step)))
            {
                File.Copy(path, Path.Combine(to, Path.GetFileName(path)), overwrite: true);
            }
        }
    }

    /// <summary>Reads a file of the index. Null if it's missing or damaged.</summary>
    private static Entry? ReadEntry(string file)
    {
        try
        {
            return new FileInfo(file) is { Exists: true, Length: <= MaxBytes }
                ? UntrustedJson.Parse<Entry>(File.ReadAllBytes(file), UntrustedJson.Strict)
                : null;
        }
        catch (InvalidDataException)
        {
            return null;
        }
    }

    /// <summary>Lists the trials with the same key, and their files in the index.</summary>
    private IEnumerable<(TrialId Id, string File)> List(TrialId id, TrialSpec trial)
    {
        var folder = FolderOf(trial, ReadCode(id, trial));
        foreach (var file in Directory.Exists(folder) ? Directory.EnumerateFiles(folder) : [])
        {
            var name = Path.GetFileName(file).Split('-', 2);
            if (TrialId.TryParse($"{name[^1]}/{name[0]}", out var other))
            {
                yield return (other, file);
            }
        }
    }

    /// <summary>Reads the results that a trial still has. Null if there are none.</summary>
    private TrainedTrial? Read(TrialId id, string file)
    {
        var folder = new CheckpointFolder(options.GetTrialFolders(id).Checkpoints, time);
        try
        {
            if (!Directory.Exists(options.GetTrialFolders(id).Root))
            {
                Deletion.Delete(new WorkingFile(file)); // the sweep was deleted
                return null;
            }

            if (ReadEntry(file) is not { } entry)
            {
                return null;
            }

            var trial = TrialFile.Read(entry.Trial);
            if (FolderOf(trial, entry.Code) != Path.GetDirectoryName(file))
            {
                return null;
            }

            options.GetTrialFolders(id).CheckLinks();
            var hash = TrialHash.Of(trial);
            var checkpoints = folder
                .ListNames()
                .Select(name => FindCheckpoint(folder, name, hash))
                .OfType<WrittenCheckpoint>()
                .ToList();
            var pictures = options.GetTrialFolders(id).ListPictures().Select(picture => picture.Step).ToHashSet();
            var found = new TrainedTrial(id, trial, entry.MetricsVersion, entry.Took, checkpoints, pictures)
            {
                SweepName = entry.SweepName,
                Owner = entry.Owner,
            };
            found = ResultReuse.NeedsProof(trial) ? ReadOutlines(found) : found;
            return found.Checkpoints.Count == 0 ? null : found;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or InvalidDataException)
        {
            log.LogWarning("The results of {Trial} can't be read: {Message}", id, e.Message);
            return null;
        }
    }

    /// <summary>Adds the networks of a Python step. Leaves out checkpoints that should have a proof, but have none.</summary>
    private static TrainedTrial ReadOutlines(TrainedTrial trial)
    {
        List<WrittenCheckpoint> usable = [];
        foreach (var checkpoint in trial.Checkpoints)
        {
            try
            {
                var outline = PythonCheckpoint.Read(checkpoint);
                if (outline.HasProof || checkpoint.Manifest.Inexact == true)
                {
                    usable.Add(checkpoint);
                    trial = trial with { Networks = outline.Networks };
                }
            }
            catch (CheckpointException)
            {
                // It's damaged, or was deleted just now.
            }
        }

        return trial with
        {
            Checkpoints = usable,
        };
    }

    /// <summary>Returns a checkpoint. Null if it's damaged, belongs to another trial, or was deleted just now.</summary>
    private static WrittenCheckpoint? FindCheckpoint(CheckpointFolder folder, string name, string hash)
    {
        try
        {
            return folder.Find(name, hash);
        }
        catch (CheckpointException)
        {
            return null;
        }
    }

    /// <summary>Returns the name of a trial's step with a digest of what was observed of it. Null if nothing was, so that only the same bundle matches.</summary>
    private string? ReadCode(TrialId id, TrialSpec trial)
    {
        try
        {
            return
                SweepCall.Read(options.GetSweepFolder(id.Sweep)) is { Step: { } step } call
                && call.Bundles.Contains(trial.Step)
                ? $"{UploadName.Split(trial.Step).Name} {step.Digest}"
                : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null; // the workers report what's wrong with the file
        }
    }

    private string FolderOf(TrialSpec trial, string? code)
    {
        var key = ResultReuse.KeyOf(trial, code);
        return Path.Combine(options.Layout.ReuseIndex, key[..2], key);
    }

    /// <param name="Trial">The trial in the format of <see cref="TrialFile"/>.</param>
    /// <param name="Code">See <see cref="ReadCode"/>.</param>
    private sealed record Entry(
        string Trial,
        int MetricsVersion,
        TimeSpan? Took,
        string? SweepName,
        string? Owner = null,
        string? Code = null
    );
}
