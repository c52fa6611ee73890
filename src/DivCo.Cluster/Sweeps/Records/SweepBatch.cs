using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Cluster.Storage;
using DivCo.Formats;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// An entry of a sweep's journal, and a line of its decisions.jsonl. It has the sweep's state, and the records
/// of some trials. Both replace earlier ones, so a snapshot of the whole sweep is just a series of batches.
/// </summary>
internal sealed record SweepBatch
{
    private const int TrialsPerBatch = 250;

    /// <summary>Number of the last turn (round of decisions) that the batch includes. It comes first, because a <see cref="SweepClaim"/> reads it.</summary>
    public required long Turn { get; init; }

    /// <summary>The state without its trials. Also without the spec, if an earlier batch has it.</summary>
    public required CoordinatorState Sweep { get; init; }

    /// <summary>Number of all trials of the sweep.</summary>
    public required int Count { get; init; }

    public required IReadOnlyList<TrialRecord> Trials { get; init; }

    /// <summary>Name of the cluster that has written the batch. Null unless its records are in Redis.</summary>
    public string? Cluster { get; init; }

    /// <summary>The last mark that the sweep's folder was known to have when the batch was written.</summary>
    public FolderMark Confirmed { get; init; } = FolderMark.None;

    /// <summary>
    /// A random text that changes whenever a coordinator opens the record. Two copies of a sweep that
    /// have trained on separately differ in it, even if they have the same identity and turn.
    /// </summary>
    public string Writer { get; init; } = "";

    /// <summary>The mark of a folder whose decisions end with this batch.</summary>
    [JsonIgnore]
    public FolderMark Mark => new(Sweep.Identity, Writer, Turn);

    /// <summary>Returns batches of this turn that together have a whole state.</summary>
    public IEnumerable<SweepBatch> CreateSnapshot(CoordinatorState state) =>
        state
            .Trials.Chunk(TrialsPerBatch)
            .DefaultIfEmpty([])
            .Select(trials => this with { Sweep = state, Trials = trials });

    /// <summary>Returns the state after some batches. There must be at least one.</summary>
    /// <exception cref="InvalidDataException">The batches lack the spec or a trial.</exception>
    public static CoordinatorState Combine(IReadOnlyList<SweepBatch> batches)
    {
        if (batches[^1].Sweep.IsDeleted)
        {
            return batches[^1].Sweep;
        }

        // After a crash, a journal may still begin with batches of an earlier sweep with this id.
        var identity = batches[^1].Sweep.Identity;
        batches = [.. batches.Where(batch => batch.Sweep.Identity == identity)];
        var spec = batches.LastOrDefault(batch => batch.Sweep.Spec is not null)?.Sweep.Spec;
        var trials = batches
            .Reverse()
            .SelectMany(batch => batch.Trials)
            .DistinctBy(trial => trial.Index)
            .OrderBy(trial => trial.Index)
            .ToList();
        if (spec is null || trials.Count != batches[^1].Count || trials.Index().Any(one => one.Item.Index != one.Index))
        {
            throw new InvalidDataException("it lacks the sweep's spec or some of its trials");
        }

        var resolved = trials.ConvertAll(trial =>
            trial.Phase.IsLive() ? trial with { Resolved = SweepPlan.Resolve(spec, trial) } : trial
        );
        return batches[^1].Sweep with { Spec = spec, Trials = TrialList.From(resolved) };
    }

    /// <exception cref="InvalidDataException">The text isn't a batch.</exception>
    public static SweepBatch Parse(byte[] json) => UntrustedJson.Parse<SweepBatch>(json, StateJson.ForFiles);

    public byte[] ToJson() => JsonSerializer.SerializeToUtf8Bytes(this, StateJson.Options);
}
