using System.Text.Json.Serialization;

namespace DivCo.Engine.Diagnosis;

/// <summary>The skipped updates of a trial. Checkpoints hold it, so it doesn't depend on workers or failures.</summary>
/// <param name="Counts">Number of skips since the trial began, by update. Updates without any are absent.</param>
/// <param name="Streaks">Number of skips since each update was last applied. Updates without any are absent.</param>
/// <param name="Recent">The newest skips, oldest first: all that <see cref="SkipLimit"/> needs.</param>
public sealed record SkipHistory(
    IReadOnlyDictionary<string, long> Counts,
    IReadOnlyDictionary<string, int> Streaks,
    IReadOnlyList<SkippedUpdate> Recent
)
{
    public static SkipHistory None { get; } = new(new Dictionary<string, long>(), new Dictionary<string, int>(), []);

    [JsonIgnore]
    public long Total => Counts.Values.Aggregate(0L, (sum, count) => unchecked(sum + count));

    /// <summary>Returns the history after another update.</summary>
    /// <param name="step">The update's step, counted from 1.</param>
    internal SkipHistory Add(int step, string update, UpdateOutcome outcome)
    {
        if (outcome == UpdateOutcome.Applied && !Streaks.ContainsKey(update))
        {
            return this;
        }

        var streaks = new SortedDictionary<string, int>(Streaks.ToDictionary(), StringComparer.Ordinal);
        if (outcome == UpdateOutcome.Applied)
        {
            streaks.Remove(update);
            return this with { Streaks = streaks };
        }

        streaks[update] = Streaks.GetValueOrDefault(update) + 1;
        var counts = new SortedDictionary<string, long>(Counts.ToDictionary(), StringComparer.Ordinal)
        {
            [update] = Counts.GetValueOrDefault(update) + 1,
        };

        // A rare update's streak may have begun long ago.
        var running = streaks
            .SelectMany(streak => Recent.Where(skip => skip.Update == streak.Key).TakeLast(streak.Value))
            .ToHashSet();
        var oldest = step - SkipLimit.Window - SkipLimit.CheckEvery;
        var kept = Recent.Where(skip => skip.Step > oldest || running.Contains(skip));
        return new(counts, streaks, [.. kept, new(step, update, outcome, streaks[update])]);
    }
}
