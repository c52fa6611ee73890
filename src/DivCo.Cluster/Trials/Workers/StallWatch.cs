using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Trials;

/// <summary>
/// The progress of one worker, and pure functions that decide whether it hangs. After half of its limit without progress, the trial shows the
/// stall. At the limit, the worker's action is cancelled. A worker that only waits for another one then stops. One that doesn't stop hangs.
/// </summary>
/// <param name="Patience">The limit for a trial with short steps.</param>
internal sealed record StallWatch(TimeSpan Patience)
{
    /// <summary>A pause may last this many times as long as the longest one so far.</summary>
    private const int Tolerance = 10;

    /// <summary>The first update gets this many times the patience, because nobody knows yet how long an update takes.</summary>
    private const int FirstFactor = 3;

    /// <summary>The most that the time between two samples counts. If more has passed, the process was suspended.</summary>
    private static readonly TimeSpan _longestTick = TimeSpan.FromSeconds(2);

    /// <summary>The most patience with a GPU or a child while somebody waits for the trial to stop or to pause.</summary>
    private static readonly TimeSpan _stopPatience = TimeSpan.FromSeconds(30);

    private WorkerSample Last { get; init; } = new();

    private TimeSpan Quiet { get; init; }

    private TimeSpan Longest { get; init; }

    /// <summary>Number of times that a child has stopped at the limit. They raise it like hangs.</summary>
    private int Interruptions { get; init; }

    private bool HasUpdated { get; init; }

    public bool MustCancel => Quiet >= Limit;

    public bool IsHung => Quiet >= Limit * 1.2;

    /// <summary>The stall as users see it. Null if there is none. Its text stays the same while it lasts.</summary>
    public Blocker? Blocker =>
        Quiet < Limit / 2
            ? null
            : new(
                $"has made no progress for more than {Limit.TotalSeconds / 2:0} s, and is interrupted after {Limit.TotalSeconds:0} s"
            )
            {
                StalledFor = Limit / 2,
            };

    public TimeSpan Limit
    {
        get
        {
            var least = HasUpdated ? Patience : Patience * FirstFactor;
            var granted = least * Math.Pow(4, Math.Min(Last.Hangs + Interruptions, 2));
            if (Last.DelaysStop && granted > _stopPatience)
            {
                granted = _stopPatience;
            }

            return TimeSpan.FromTicks(Math.Max(granted.Ticks, Longest.Ticks * Tolerance));
        }
    }

    /// <param name="elapsed">Time since the last sample.</param>
    public StallWatch Next(WorkerSample sample, TimeSpan elapsed)
    {
        var hasUpdated = sample.Updates != Last.Updates;
        if (sample.MustProgress && !hasUpdated && sample.Signs == Last.Signs)
        {
            var next = this with { Last = sample, Quiet = Quiet + (elapsed < _longestTick ? elapsed : _longestTick) };

            // A stop lowers the limit. A worker that only waits for another one still needs its time to react to the cancellation.
            var isCutShort = sample.DelaysStop && !MustCancel && next.MustCancel;
            return isCutShort ? next with { Quiet = next.Limit } : next;
        }

        var wasInterrupted = MustCancel && Last.WaitsForChild;
        return this with
        {
            Last = sample,
            Quiet = TimeSpan.Zero,
            Longest = Quiet > Longest && !wasInterrupted ? Quiet : Longest,
            Interruptions = Interruptions + (wasInterrupted ? 1 : 0),
            HasUpdated = HasUpdated || (hasUpdated && Last.IsTraining),
        };
    }
}

/// <summary>A worker's progress at one moment.</summary>
internal sealed record WorkerSample
{
    /// <summary>False if the device's thread is idle, reads images, or waits until it can write.</summary>
    public bool MustProgress { get; init; }

    /// <summary>False while the worker loads a state, which changes <see cref="Updates"/> too.</summary>
    public bool IsTraining { get; init; }

    public long Updates { get; init; }

    /// <inheritdoc cref="Children.ChildMonitor.IsComputing"/>
    public bool WaitsForChild { get; init; }

    /// <summary>True if the trial has to stop or to pause, and waits for work of a GPU or a child that isn't the saving of a state.</summary>
    public bool DelaysStop { get; init; }

    /// <summary>A number that grows with all other progress, such as the batches of an evaluation.</summary>
    public long Signs { get; init; }

    /// <inheritdoc cref="TrialRetries.Hangs"/>
    public int Hangs { get; init; }
}
