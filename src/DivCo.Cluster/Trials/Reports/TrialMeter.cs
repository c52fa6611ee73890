namespace DivCo.Cluster.Trials;

/// <summary>
/// Metrics about one trial while its grain is active on this silo: its phase, its changes, and how long its quorums take to form.
/// </summary>
internal sealed class TrialMeter(TimeProvider time)
{
    private readonly StateCount _count = new(ClusterTelemetry.Trials);
    private readonly GrainGauge _stalled = new(ClusterTelemetry.Stalled);
    private readonly GrainGauge _blocked = new(ClusterTelemetry.Blocked);
    private TrialProgress? _progress;
    private bool _isStalled;
    private long? _formingSince;

    /// <param name="before">The state before the change. Null if nothing changed and the state was just loaded.</param>
    public void Record(TrialState? before, TrialState now)
    {
        _count.SetState(now.Order is null || now.Phase.HasEnded() ? null : ClusterTelemetry.ToSnakeCase(now.Phase));
        if (now.Phase != TrialPhase.Running)
        {
            _progress = null;
            SetStalled(false);
        }

        if (before is not null && (before.Order is null || before.Phase != now.Phase))
        {
            ClusterTelemetry.CountTrialTransition(ClusterTelemetry.ToSnakeCase(now.Phase));
        }
    }

    /// <param name="cause">Why the trial forms a new quorum (set of workers). Null if it doesn't form one.</param>
    public void Record(QuorumCause? cause, QuorumPhase phase)
    {
        if (cause is { } began)
        {
            ClusterTelemetry.CountQuorumChange(ClusterTelemetry.ToSnakeCase(began));
            _formingSince ??= time.GetTimestamp();
        }

        if (phase == QuorumPhase.Running && _formingSince is { } since)
        {
            ClusterTelemetry.RecordQuorumTime(time.GetElapsedTime(since));
            _formingSince = null;
        }
    }

    /// <summary>Records the progress of a running trial.</summary>
    /// <returns>Why the trial is stalled, if it has just stalled. Otherwise null.</returns>
    /// <inheritdoc cref="TrialProgress.Next"/>
    public string? RecordProgress(long updates, bool canTrain, DateTimeOffset now)
    {
        (_progress, var reason) = (_progress ?? TrialProgress.Start(now)).Next(updates, canTrain, now);
        var isNew = reason is not null && !_isStalled;
        SetStalled(reason is not null);
        return isNew ? reason : null;
    }

    /// <summary>Records whether the trial is paused because its output can't be written.</summary>
    public void RecordBlocked(bool isBlocked) => _blocked.Set(isBlocked ? 1 : 0);

    /// <summary>Removes the trial from this silo's metrics. If the trial's grain moves to another silo, that silo counts the trial.</summary>
    public void StopCounting()
    {
        _count.SetState(null);
        SetStalled(false);
        RecordBlocked(false);
    }

    private void SetStalled(bool isStalled)
    {
        _isStalled = isStalled;
        _stalled.Set(isStalled ? 1 : 0);
    }
}

/// <summary>The time of a trial's last progress, and the longest duration of an update so far.</summary>
/// <param name="Updates">The highest number of updates (optimizer steps) that a worker has made.</param>
/// <param name="Since">When <paramref name="Updates"/> last changed, or when the trial became able to train, if that was later.</param>
/// <param name="Longest">Longest time between two changes of <paramref name="Updates"/>. Null until the trial has made progress.</param>
internal sealed record TrialProgress(long Updates, DateTimeOffset Since, TimeSpan? Longest)
{
    /// <summary>
    /// Minimum time without progress before a trial counts as stalled. Some updates
    /// take long, because they wait until a checkpoint is written and evaluated.
    /// </summary>
    public static readonly TimeSpan Shortest = TimeSpan.FromMinutes(5);

    /// <summary>
    /// Time limit for the first update. It's long, because nobody knows yet how long an update takes, and workers may have to read a large data set.
    /// </summary>
    public static readonly TimeSpan First = TimeSpan.FromMinutes(15);

    /// <summary>An update may take this many times as long as the longest one so far.</summary>
    private const int Tolerance = 10;

    public static TrialProgress Start(DateTimeOffset now) => new(0, now, null);

    /// <summary>Time without progress after which the trial counts as stalled.</summary>
    private TimeSpan Limit =>
        Longest is { } longest ? TimeSpan.FromTicks(Math.Max(Shortest.Ticks, longest.Ticks * Tolerance)) : First;

    /// <summary>Returns the next state, and the reason why the trial counts as stalled. The reason is null if the trial isn't stalled.</summary>
    /// <param name="updates">The highest number of updates that a worker has made so far.</param>
    /// <param name="canTrain">False if a known problem keeps the trial from training: a missing device, a full disk or a stop.</param>
    public (TrialProgress State, string? Reason) Next(long updates, bool canTrain, DateTimeOffset now)
    {
        if (!canTrain)
        {
            return (this with { Updates = updates, Since = now }, null);
        }

        if (updates != Updates)
        {
            var longest = Math.Max((now - Since).Ticks, Longest?.Ticks ?? 0);
            return (new(updates, now, TimeSpan.FromTicks(longest)), null);
        }

        return (
            this,
            now - Since < Limit
                ? null
                : $"has all its devices, but no update has finished for {(now - Since).TotalMinutes:0} min; {DescribeUsual()}"
        );
    }

    private string DescribeUsual() =>
        Longest is { } longest
            ? $"earlier updates took at most {Math.Ceiling(longest.TotalSeconds):0} s"
            : "the trial has finished no update since it got its devices";
}
