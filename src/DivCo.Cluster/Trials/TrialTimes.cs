using System.Text.Json.Serialization;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Trials;

/// <summary>Time that a trial has spent in each state, over all its runs. The time between two runs doesn't count.</summary>
[GenerateSerializer, Immutable]
public sealed record TrialTimes
{
    /// <summary>Time before this moment is missing, because it wasn't counted. Null if no time is missing.</summary>
    [Id(0)]
    public DateTimeOffset? UnknownUntil { get; init; }

    /// <summary>The trial's time was counted up to this moment.</summary>
    [Id(1)]
    public required DateTimeOffset Until { get; init; }

    /// <summary>Time that the trial waited for devices.</summary>
    [Id(2)]
    public TimeSpan Queued { get; init; }

    /// <summary>
    /// Time in which the trial had devices, but the workers were still connecting, loading their state or waiting for more workers.
    /// </summary>
    [Id(3)]
    public TimeSpan Preparing { get; init; }

    [Id(4)]
    public TimeSpan Training { get; init; }

    /// <summary>Time spent on repeating steps that were lost with a worker.</summary>
    [Id(5)]
    public TimeSpan Repeating { get; init; }

    /// <summary>Time in which the trial had devices, but a problem with the disk or Redis kept it from training.</summary>
    [Id(6)]
    public TimeSpan Blocked { get; init; }

    /// <summary>Device time by day, oldest first.</summary>
    [Id(7)]
    public IReadOnlyList<DeviceDay> Days { get; init; } = [];

    /// <summary>Device time in total.</summary>
    [JsonIgnore]
    public TimeSpan DeviceTime => DeviceDay.Sum(Days.Select(day => day.Time));

    /// <summary>The highest step that the trial has reported. While the trial trains lower steps, it's repeating lost work.</summary>
    [Id(8)]
    public int Furthest { get; init; }

    /// <summary>Starts to count a trial's time.</summary>
    /// <param name="hasTrained">
    /// True if the trial has trained before, but that time wasn't counted: it trained on an earlier release, or its record was lost.
    /// </param>
    public static TrialTimes Begin(DateTimeOffset now, bool hasTrained) =>
        new() { UnknownUntil = hasTrained ? now : null, Until = now };

    /// <summary>Adds the time since the last call.</summary>
    /// <param name="state">The trial's state during this time.</param>
    /// <param name="obstacle">The problem that kept the workers or the trial from writing. Null if there was none.</param>
    /// <param name="step">The last step that the trial reported.</param>
    /// <param name="reportedAt">
    /// Time of the last report. Null if there is none. After a crash, this time shows how long the trial still had its devices.
    /// </param>
    public TrialTimes Count(
        TrialState state,
        Obstacle? obstacle,
        int step,
        DateTimeOffset? reportedAt,
        DateTimeOffset now
    )
    {
        if (now <= Until)
        {
            return this; // the clocks of two servers differ a little
        }

        if (state.Order is null || state.Phase.HasEnded())
        {
            return this with { Until = now };
        }

        if (state is not { Phase: TrialPhase.Running, Lease: { } lease })
        {
            return this with { Until = now, Queued = Queued + (now - Until) };
        }

        // The pool ends a lease that isn't renewed. So if all servers were down, count device time only until the lease expired.
        var lastActivity = reportedAt > Until ? reportedAt.Value : Until;
        var end = Min(now, lastActivity + DevicePoolGrain.RenewalTimeout);
        var leased = end - Until;
        var next = this with
        {
            Until = now,
            Queued = Queued + (now - end),
            Days = DeviceDay.Add(Days, Until, end, lease.Devices.Count),
        };
        var isTraining = state.Quorum.Phase == QuorumPhase.Running;
        if (obstacle is { IsRedis: false } || (obstacle is not null && !isTraining))
        {
            return next with { Blocked = Blocked + leased }; // without Redis, workers continue to train, but no quorum forms
        }

        if (!isTraining)
        {
            return next with { Preparing = Preparing + leased };
        }

        return step < Furthest
            ? next with
            {
                Repeating = Repeating + leased,
            }
            : next with
            {
                Training = Training + leased,
                Furthest = step,
            };
    }

    private static DateTimeOffset Min(DateTimeOffset one, DateTimeOffset other) => one < other ? one : other;
}

/// <summary>Device time on one day in UTC: the time of each leased device, added up.</summary>
[GenerateSerializer, Immutable]
public sealed record DeviceDay([property: Id(0)] DateOnly Day, [property: Id(1)] TimeSpan Time)
{
    /// <summary>Adds a period in which this number of devices was leased.</summary>
    public static IReadOnlyList<DeviceDay> Add(
        IReadOnlyList<DeviceDay> days,
        DateTimeOffset from,
        DateTimeOffset to,
        int devices
    )
    {
        List<DeviceDay> all = [.. days];
        while (from < to && devices > 0)
        {
            var midnight = new DateTimeOffset(from.UtcDateTime.Date.AddDays(1), TimeSpan.Zero);
            var end = to < midnight ? to : midnight;
            all.Add(new DeviceDay(DateOnly.FromDateTime(from.UtcDateTime), (end - from) * devices));
            from = end;
        }

        return all.Count == days.Count ? days : Sum(all);
    }

    /// <summary>Merges all entries of a day into one. Returns the days in their order.</summary>
    public static IReadOnlyList<DeviceDay> Sum(IEnumerable<DeviceDay> days) =>
        [
            .. days.GroupBy(day => day.Day)
                .OrderBy(day => day.Key)
                .Select(day => new DeviceDay(day.Key, Sum(day.Select(part => part.Time)))),
        ];

    public static TimeSpan Sum(IEnumerable<TimeSpan> times) =>
        times.Aggregate(TimeSpan.Zero, (sum, time) => sum + time);
}
