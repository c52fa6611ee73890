using System.Globalization;
using DivCo.Cluster.Options;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Checkpoints;

namespace DivCo.Cluster.Trials;

/// <summary>
/// The index of trained trials in the results folder. It finds earlier trials with the same weights, and copies their
/// results. For each trial that has ended, there is a small file <c>STEPS-INDEX-SWEEP</c> in <c>.divco/trained</c>,
/// in a folder named after the trial's <see cref="ResultReuse.KeyOf"/>. Before results are reused, the checkpoints
/// themselves are checked. So a wrong or missing file costs time, but never gives a wrong result.
/// </summary>
internal sealed class ReuseIndex(ServerOptions options, TimeProvider time, ILogger log)
{
    /// <summary>Records that a trial has checkpoints that others can reuse.</summary>
    /// <param name="took">Training time of the trial, from its first step on. Null if that's unknown.</param>
    public void Add(TrialId id, TrialSpec trial, TimeSpan? took)
    {
        var folder = FolderOf(trial);
        try
        {
            Directory.CreateDirectory(folder);
            File.WriteAllText(
                Path.Combine(folder, $"{trial.Steps}-{id.Index}-{id.Sweep}"),
                took?.TotalSeconds.ToString("0", CultureInfo.InvariantCulture) ?? ""
            );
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

    /// <summary>Finds other trials with the same key, see <see cref="ResultReuse.KeyOf"/>. Those with the most steps come first.</summary>
    /// <param name="except">Trials to skip.</param>
    public IReadOnlyList<TrainedTrial> Find(TrialId id, TrialSpec trial, IReadOnlyList<TrialId> except)
    {
        var folder = FolderOf(trial);
        return !Directory.Exists(folder)
            ? []
            :
            [
                .. from file in Directory.EnumerateFiles(folder)
                let name = Path.GetFileName(file).Split('-', 3)
                where name.Length == 3 && int.TryParse(name[0], NumberStyles.None, null, out _)
                let steps = int.Parse(name[0], CultureInfo.InvariantCulture)
                let other = TrialId.TryParse($"{name[2]}/{name[1]}", out var parsed) ? parsed : id
                where other != id && !except.Contains(other)
                orderby steps descending, other.Sweep, other.Index
                let found = Read(other, file, ResultReuse.HashOf(trial, steps))
                where found is not null
                select found,
            ];
    }

    /// <summary>
    /// Copies the results of an earlier trial to the folder of the trial that reuses them. Returns null if the results are gone or can't be written.
    /// </summary>
    public async Task<ReusedResults?> CopyResults(TrialId id, TrialOrder order, uint epoch, Reusable found)
    {
        var (from, to) = (options.GetTrialFolders(found.From), options.GetTrialFolders(id));
        var (theirs, own) = (new CheckpointFolder(from.Checkpoints, time), new CheckpointFolder(to.Checkpoints, time));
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
            var lines = await ReadReports(from.Metrics, epoch).ConfigureAwait(false);
            foreach (var checkpoint in found.Start is { } start ? found.Checkpoints.Append(start) : found.Checkpoints)
            {
                var withMetrics =
                    ResultReuse.IsEvaluated(order.Trial, checkpoint.Manifest.Step)
                    && ResultReuse.HasEvaluation(checkpoint);
                taken.Add(CheckpointEntry.From(own.LinkFrom(theirs, checkpoint, facts, withMetrics)));
            }

            List<MetricsLine> reports = [.. ResultReuse.SelectReports(order.Trial, lines, found.Step)];
            var steps = taken.Select(entry => entry.Step).ToHashSet();
            CopyPictures(order.Trial, from.Samples, to.Samples, found.Step);
            return new ReusedResults(
                found,
                epoch,
                [
                    .. taken
                        .Take(found.Checkpoints.Count)
                        .Concat(ResultReuse.MetricsOfDropped(reports, steps, epoch))
                        .OrderBy(entry => entry.Step),
                ],
                found.Start is null ? null : taken[^1],
                reports
            );
        }
        catch (Exception e) when (e is CheckpointException or IOException or UnauthorizedAccessException)
        {
            log.LogWarning("{Trial} can't take the results of {Earlier}: {Message}", id, found.From, e.Message);
            foreach (var entry in taken)
            {
                own.Delete(entry.Name);
            }

            return null;
        }
    }

    /// <summary>Deletes the checkpoints that <see cref="CopyResults"/> put into a trial's folder.</summary>
    public void Delete(TrialId id, ReusedResults results)
    {
        var own = new CheckpointFolder(options.GetTrialFolders(id).Checkpoints, time);
        var copied = results.Checkpoints.Where(entry => !entry.HasOnlyMetrics);
        foreach (var entry in results.Start is { } start ? copied.Append(start) : copied)
        {
            try
            {
                own.Delete(entry.Name);
            }
            catch (CheckpointException e)
            {
                log.LogWarning("{Message}", e.Message);
            }
        }
    }

    private static async Task<List<MetricsLine>> ReadReports(string path, uint epoch)
    {
        List<MetricsLine> lines = [];
        await foreach (
            var line in new MetricsReader(path, afterStep: 0).Read(CancellationToken.None).ConfigureAwait(false)
        )
        {
            lines.Add(line with { Epoch = epoch });
        }

        return lines;
    }

    /// <summary>
    /// Copies the sample images of the steps at which this trial writes checkpoints, and of the last step, because the trial may be stopped there.
    /// </summary>
    private static void CopyPictures(TrialSpec trial, string from, string to, int lastStep)
    {
        Directory.CreateDirectory(to);
        foreach (var path in Directory.Exists(from) ? Directory.EnumerateFiles(from, "step-*.png") : [])
        {
            var name = Path.GetFileName(path);
            if (
                int.TryParse(name["step-".Length..^".png".Length], NumberStyles.None, null, out var step)
                && (step == lastStep || (step < lastStep && ResultReuse.HasCheckpoint(trial, step)))
            )
            {
                File.Copy(path, Path.Combine(to, name), overwrite: true);
            }
        }
    }

    /// <summary>Reads the results that a trial still has. Null if there are none.</summary>
    private TrainedTrial? Read(TrialId id, string file, string hash)
    {
        var folder = new CheckpointFolder(options.GetTrialFolders(id).Checkpoints, time);
        List<WrittenCheckpoint> checkpoints = [];
        try
        {
            if (!Directory.Exists(folder.Root))
            {
                File.Delete(file); // the sweep was deleted
                return null;
            }

            foreach (var name in folder.ListNames())
            {
                if (FindCheckpoint(folder, name, hash) is { } checkpoint)
                {
                    checkpoints.Add(checkpoint);
                }
            }

            var took = double.TryParse(File.ReadAllText(file), CultureInfo.InvariantCulture, out var seconds)
                ? TimeSpan.FromSeconds(seconds)
                : (TimeSpan?)null;
            return checkpoints.Count == 0 ? null : new TrainedTrial(id, took, checkpoints);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            log.LogWarning("The results of {Trial} can't be read: {Message}", id, e.Message);
            return null;
        }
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

    private string FolderOf(TrialSpec trial)
    {
        var key = ResultReuse.KeyOf(trial);
        return Path.Combine(options.Results, ".divco", "trained", key[..2], key);
    }
}
