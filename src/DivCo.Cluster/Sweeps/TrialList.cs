using System.Collections;
using DivCo.Api.V1;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The trials of a sweep, ordered by index, in immutable blocks of 256. A change copies only the blocks with changed trials. The new list shares all
/// other blocks with the old one. Each block counts its trials once, when it's created. So a decision takes as long with 100,000 trials as with 100.
/// </summary>
internal sealed class TrialList : IReadOnlyList<TrialRecord>
{
    private const int Size = 256;

    private readonly IReadOnlyList<Chunk> _chunks;

    private TrialList(IReadOnlyList<Chunk> chunks)
    {
        _chunks = chunks;
        Count = chunks.Count == 0 ? 0 : ((chunks.Count - 1) * Size) + chunks[^1].Trials.Length;
    }

    public int Count { get; }

    /// <summary>Number of trials that <c>confirm</c> has added.</summary>
    public int RepeatCount => _chunks.Sum(chunk => chunk.Repeats);

    /// <summary>Trials that are training, or will train as soon as they have devices.</summary>
    public IEnumerable<TrialRecord> Live => _chunks.SelectMany(chunk => chunk.Live);

    public TrialRecord this[int index] => _chunks[index / Size].Trials[index % Size];

    /// <summary>Returns these trials as a <see cref="TrialList"/>, without copying them if they already are one.</summary>
    public static TrialList From(IReadOnlyList<TrialRecord> trials) =>
        trials as TrialList ?? new([.. trials.Chunk(Size).Select(chunk => new Chunk(chunk))]);

    public int CountOf(State state) => _chunks.Sum(chunk => chunk.States.GetValueOrDefault(state));

    /// <summary>Returns a list in which these trials replace those with the same indices. New trials are added at the end.</summary>
    public TrialList With(IEnumerable<TrialRecord> changed)
    {
        List<Chunk> chunks = [.. _chunks];
        foreach (var group in changed.OrderBy(trial => trial.Index).GroupBy(trial => trial.Index / Size))
        {
            var old = group.Key < chunks.Count ? chunks[group.Key].Trials : [];
            var chunk = new Chunk([.. group.UnionBy(old, trial => trial.Index).OrderBy(trial => trial.Index)]);
            if (group.Key < chunks.Count)
            {
                chunks[group.Key] = chunk;
            }
            else
            {
                chunks.Add(chunk);
            }
        }

        return new TrialList(chunks);
    }

    /// <summary>Returns the trials that were replaced or added since an earlier list.</summary>
    public IEnumerable<TrialRecord> ChangedSince(TrialList before) =>
        from place in Enumerable.Range(0, _chunks.Count)
        where place >= before._chunks.Count || !ReferenceEquals(_chunks[place], before._chunks[place])
        from trial in _chunks[place].Trials
        where trial.Index >= before.Count || !ReferenceEquals(trial, before[trial.Index])
        select trial;

    public IEnumerator<TrialRecord> GetEnumerator() => _chunks.SelectMany(chunk => chunk.Trials).GetEnumerator();

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();

    private sealed class Chunk(TrialRecord[] trials)
    {
        public TrialRecord[] Trials { get; } = trials;

        public IReadOnlyList<TrialRecord> Live { get; } = [.. trials.Where(trial => trial.Phase.IsLive())];

        public int Repeats { get; } = trials.Count(trial => trial.Repeats is not null);

        public Dictionary<State, int> States { get; } = trials.CountBy(trial => trial.State).ToDictionary();
    }
}
