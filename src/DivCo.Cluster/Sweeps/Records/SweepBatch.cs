using System.Text.Json;
using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// An entry of a sweep's journal, and a line of its decisions.jsonl. It has the sweep's state, and the records
/// of some trials. Both replace earlier ones, so a snapshot of the whole sweep is just a series of batches.
/// </summary>
internal sealed record SweepBatch
{
    private const int TrialsPerBatch = 250;

    /// <summary>Number of the last turn (round of decisions) that the batch includes.</summary>
    public required long Turn { get; init; }

    /// <summary>The state without its trials. Also without the spec, if an earlier batch has it.</summary>
    public required CoordinatorState Sweep { get; init; }

    /// <summary>Number of all trials of the sweep.</summary>
    public required int Count { get; init; }

    public required IReadOnlyList<TrialRecord> Trials { get; init; }

    public static SweepBatch Create(long turn, CoordinatorState state, IEnumerable<TrialRecord> trials) =>
        new()
        {
            Turn = turn,
            Sweep = state,
            Count = state.Trials.Count,
            Trials = [.. trials],
        };

    /// <summary>Returns batches that together have the whole state.</summary>
    public static IEnumerable<SweepBatch> CreateSnapshot(long turn, CoordinatorState state) =>
        state.Trials.Chunk(TrialsPerBatch).DefaultIfEmpty([]).Select(trials => Create(turn, state, trials));

    /// <summary>Returns the state after some batches. There must be at least one.</summary>
    /// <exception cref="InvalidDataException">The batches lack the spec or a trial.</exception>
    public static CoordinatorState Combine(IReadOnlyList<SweepBatch> batches)
    {
        if (batches[^1].Sweep.IsDeleted)
        {
            return batches[^1].Sweep;
        }

        var spec = batches.LastOrDefault(batch => batch.Sweep.Spec is not null)?.Sweep.Spec;
        var trials = batches
            .Reverse()
            .SelectMany(batch => batch.Trials)
            .DistinctBy(trial => trial.Index)
            .OrderBy(trial => trial.Index)
            .ToList();
        if (spec is null || !trials.Select(trial => trial.Index).SequenceEqual(Enumerable.Range(0, batches[^1].Count)))
        {
            throw new InvalidDataException("it lacks the sweep's spec or some of its trials");
        }

        var resolved = trials.ConvertAll(trial =>
            trial.Phase.IsLive() ? trial with { Resolved = SweepPlan.Resolve(spec, trial) } : trial
        );
        return batches[^1].Sweep with { Spec = spec, Trials = TrialList.From(resolved) };
    }

    /// <exception cref="JsonException">The text isn't a batch.</exception>
    public static SweepBatch Parse(byte[] json) =>
        JsonSerializer.Deserialize<SweepBatch>(json, StateJson.Options) ?? throw new JsonException("the batch is null");

    public byte[] ToJson() => JsonSerializer.SerializeToUtf8Bytes(this, StateJson.Options);
}
