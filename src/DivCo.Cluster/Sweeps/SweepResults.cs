using System.Text;
using System.Text.Json;
using DivCo.Cluster.Options;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Checkpoints;

namespace DivCo.Cluster.Sweeps;

/// <summary>Reader of one sweep's results folder. Rebuilds the sweep's stored state from the files, without changing them.</summary>
internal sealed class SweepResults(string id, ServerOptions options)
{
    private const string Summary = "sweep.json";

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
                    File.Exists(Path.Combine(folder, SpecFile.Name)) || File.Exists(Path.Combine(folder, Summary))
                )
                .Select(folder => Path.GetFileName(folder))
                .Where(SweepId.IsValid)
                .Order(StringComparer.Ordinal),
        ];

    /// <summary>Returns the length of decisions.jsonl in bytes, without an unfinished last line.</summary>
    public long GetDecisionBytes()
    {
        using var file = new BufferedStream(File.OpenRead(Decisions));
        for (var end = file.Length; end > 0; end--)
        {
            file.Position = end - 1;
            if (file.ReadByte() == '\n')
            {
                return end;
            }
        }

        return 0;
    }

    /// <exception cref="InvalidDataException">The sweep can't be rebuilt. The message says why, and what to do instead.</exception>
    public RebuiltSweep Rebuild()
    {
        if (!File.Exists(Decisions))
        {
            throw new InvalidDataException(
                $"it has no {DecisionFile.Name}; to continue it, submit its {SpecFile.Name} with --id {id}"
            );
        }

        List<SweepEvent> decisions = [.. DecisionFile.Read(Decisions)];
        if (decisions is not [{ Spec: not null }, ..])
        {
            throw new InvalidDataException(
                $"the beginning of its {DecisionFile.Name} is missing; to continue it, submit its {SpecFile.Name} with --id {id}"
            );
        }

        return RebuiltSweep.Create(decisions, ReadSummary(), ReadTrial);
    }

    private Sweep? ReadSummary()
    {
        try
        {
            return ResultsJson.Read<Sweep>(File.ReadAllText(Path.Combine(options.GetSweepFolder(id), Summary)));
        }
        catch (Exception e) when (e is IOException or InvalidDataException or JsonException) // protobuf throws an IOException for invalid data
        {
            return null; // the caller reports that nobody knows who submitted the sweep
        }
    }

    private TrialResults ReadTrial(int index, TrialSpec trial)
    {
        var files = options.GetTrialFolders(new TrialId(id, index));
        var (folder, hash) = (new CheckpointFolder(files.Checkpoints), TrialHash.Of(trial));
        List<CheckpointEntry> usable = [];
        foreach (var name in folder.ListNames())
        {
            try
            {
                // Don't verify gigabytes of weights here: a trial verifies its checkpoint when it resumes.
                usable.Add(CheckpointEntry.From(folder.Find(name, hash)));
            }
            catch (CheckpointException)
            {
                _unusable.Add($"{index}/{name}");
            }
        }

        return new TrialResults(
            new FoundCheckpoints(FoundCheckpoints.FindHighestEpoch(folder), usable),
            File.Exists(files.Metrics)
                ? File.ReadLines(files.Metrics)
                    .Select(line => MetricsLine.Parse(Encoding.UTF8.GetBytes(line)))
                    .OfType<MetricsLine>()
                : []
        );
    }
}
