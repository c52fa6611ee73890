using System.Text;
using DivCo.Cluster.Options;
using DivCo.Cluster.Results;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Checkpoints;

namespace DivCo.Cluster.Sweeps;

/// <summary>Reader of one sweep's results folder. Rebuilds the sweep's stored state from the files, without changing them.</summary>
internal sealed class SweepResults(string id, ServerOptions options)
{
    private const int MaxSettingsBytes = 1 << 20;

    private readonly List<string> _unusable = [];

    /// <summary>Checkpoints that can't be used, as TRIAL/NAME. The list is complete after <see cref="Rebuild"/>.</summary>
    public IReadOnlyList<string> Unusable => _unusable;

    private string Decisions => Path.Combine(options.GetSweepFolder(id), DecisionFile.Name);

    /// <summary>Returns the ids of all sweeps that have a folder in the results.</summary>
    public static IReadOnlyList<string> List(string results) =>
        [
            .. Directory
                .EnumerateDirectories(results)
                .Where(folder =>
                    File.Exists(Path.Combine(folder, SweepFolder.SpecName))
                    || File.Exists(Path.Combine(folder, SweepFiles.Summary))
                )
                .Select(folder => Path.GetFileName(folder))
                .Where(SweepId.IsValid)
                .Order(StringComparer.Ordinal),
        ];

    /// <exception cref="InvalidDataException">The sweep can't be rebuilt. The message says why, and what to do instead.</exception>
    public RebuiltSweep Rebuild()
    {
        if (!File.Exists(Decisions))
        {
            throw new InvalidDataException(
                $"it has no {DecisionFile.Name}; to continue it, submit its {SweepFolder.SpecName} with --id {id}"
            );
        }

        List<SweepEvent> decisions = [.. DecisionFile.Read(Decisions)];
        if (decisions is not [{ Spec: not null }, ..])
        {
            throw new InvalidDataException(
                $"the beginning of its {DecisionFile.Name} is missing; to continue it, submit its {SweepFolder.SpecName} with --id {id}"
            );
        }

        return RebuiltSweep.Create(decisions, ReadSummary(), ReadTrial);
    }

    /// <summary>Returns a record with the decisions that it lacks.</summary>
    /// <param name="lastTurn">The last turn (round of decisions) that the record has. 0 for a record without a sweep.</param>
    /// <exception cref="InvalidDataException">decisions.jsonl is damaged, or some of those decisions are missing in it too.</exception>
    public CoordinatorState CatchUp(CoordinatorState recorded, long lastTurn)
    {
        List<SweepEvent> missing = [.. DecisionFile.Read(Decisions).Where(one => one.Turn > lastTurn)];
        var trials = missing
            .Select(one => one.Trial)
            .OfType<int>()
            .Where(index => index >= recorded.Trials.Count)
            .Distinct();
        var isWhole =
            missing.Count > 0
            && (recorded.Spec ?? missing[0].Spec) is not null
            && trials.Index().All(one => one.Item == recorded.Trials.Count + one.Index);
        return isWhole
            ? RebuiltSweep.CatchUp(recorded, missing, ReadSummary(), ReadTrial)
            : throw new InvalidDataException($"{Decisions} lacks some decisions");
    }

    /// <summary>Returns the settings of the trials that have a checkpoint, by index, from <paramref name="first"/> on.</summary>
    public Dictionary<int, TrialSpec> FindTrials(int first)
    {
        Dictionary<int, TrialSpec> found = [];
        var trials = Path.Combine(options.GetSweepFolder(id), "trials");
        foreach (var path in Directory.Exists(trials) ? Directory.EnumerateDirectories(trials) : [])
        {
            var folder = new CheckpointFolder(new TrialFolders(path).Checkpoints);
            if (
                int.TryParse(Path.GetFileName(path), out var index)
                && index >= first
                && folder
                    .ListNames()
                    .OrderByDescending(FoundCheckpoints.Locate)
                    .Select(name => ReadSettings(folder, name))
                    .FirstOrDefault(settings => settings is not null)
                    is { } trial
            )
            {
                found[index] = trial;
            }
        }

        return found;
    }

    /// <returns>Null if the checkpoint's settings can't be read, or don't match its manifest.</returns>
    private static TrialSpec? ReadSettings(CheckpointFolder folder, string name)
    {
        try
        {
            var file = new FileInfo(Path.Combine(folder.Root, name, CheckpointFolder.TrialFile));
            var trial = TrialFile.Read(file.Length <= MaxSettingsBytes ? File.ReadAllText(file.FullName) : "");
            folder.ReadManifest(name, TrialHash.Of(trial));
            return trial;
        }
        catch (Exception e)
            when (e is IOException or UnauthorizedAccessException or InvalidDataException or CheckpointException)
        {
            return null;
        }
    }

    private Sweep? ReadSummary()
    {
        try
        {
            return SweepFiles.Read(options.GetSweepFolder(id));
        }
        catch (InvalidDataException)
        {
            return null; // the caller reports that nobody knows who submitted the sweep
        }
    }

    private TrialResults ReadTrial(int index, TrialSpec trial)
    {
        var files = options.GetTrialFolders(new TrialId(id, index));
        var (folder, hash) = (new CheckpointFolder(files.Checkpoints), TrialHash.Of(trial));

        // Don't verify gigabytes of weights here: that happens before a trial resumes from a checkpoint, or deletes an older one.
        var found = FoundCheckpoints.Read(folder.ListNames(), known: [], name =>
            CheckpointEntry.From(folder.Find(name, hash))
        );
        _unusable.AddRange(found.Unusable.Select(one => $"{index}/{one.Name}").Reverse());
        return new TrialResults(
            found,
            File.Exists(files.Metrics)
                ? File.ReadLines(files.Metrics)
                    .Select(line => MetricsLine.Parse(Encoding.UTF8.GetBytes(line)))
                    .OfType<MetricsLine>()
                : []
        );
    }
}
