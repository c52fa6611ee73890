using DivCo.Api.V1;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Trials;
using Device = DivCo.Cluster.Devices.Device;

namespace DivCo.Cluster.Tests.Trials;

public sealed class TrialTimesTests
{
    /// <summary>A minute before midnight, so that the device time is spread over two days.</summary>
    private static readonly DateTimeOffset _begin = new(2026, 12, 1, 23, 59, 0, TimeSpan.Zero);

    private static readonly Blocker _fullDisk = new("cannot write: no space left on device"),
        _redis = new("cannot reach the Redis server that keeps the records", IsRedis: true);

    private DateTimeOffset _now = _begin;
    private TrialTimes _times = TrialTimes.Begin(_begin, hasTrained: false);

    [Fact]
    public void A_stall_counts_as_blocked_from_its_beginning()
    {
        Pass(40 + 150, Leased(1, QuorumPhase.Running), step: 100);
        Pass(200, Leased(1, QuorumPhase.Running), new("hangs") { StalledFor = TimeSpan.FromSeconds(150) }, step: 100);
        Assert.Equal((40, 350), (Seconds(_times.Training), Seconds(_times.Blocked)));
    }

    [Fact]
    public void All_time_belongs_to_one_activity_and_devices_count_while_they_are_leased()
    {
        Pass(30, Queued());
        Pass(20, Leased(2, QuorumPhase.Syncing));
        Pass(40, Leased(2, QuorumPhase.Running), step: 100);
        Pass(15, Leased(2, QuorumPhase.Running), _fullDisk, step: 100);
        Pass(7, Leased(2, QuorumPhase.Running), _redis, step: 120); // training continues without Redis
        Pass(5, Leased(1, QuorumPhase.Halting), _redis, step: 120); // without Redis, no new quorum can form

        // One worker was lost, and with it 40 steps. The other worker repeats these steps.
        Pass(60, Leased(1, QuorumPhase.Running), step: 80);
        Pass(10, Leased(1, QuorumPhase.Running), step: 120);

        // The hour after the trial's end doesn't count, not even as queued time once the trial is resumed.
        Pass(3600, new TrialState { Order = _order, Phase = TrialPhase.Stopped });
        Pass(3, Queued());

        Assert.Equal((33, 20, 57), (Seconds(_times.Queued), Seconds(_times.Preparing), Seconds(_times.Training)));
        Assert.Equal((60, 20), (Seconds(_times.Repeating), Seconds(_times.Blocked)));
        Assert.Equal((2 * 30) + (2 * 52) + 75, Seconds(_times.DeviceTime));
    }

    /// <summary>
    /// Simulates a night without power for all servers. The trial's record was written at the last checkpoint, half an hour before the last report.
    /// </summary>
    [Fact]
    public void After_a_crash_devices_count_until_the_last_report_and_the_time_of_the_lease()
    {
        Pass(100, Leased(2, QuorumPhase.Running), step: 10);
        var reportedAt = _now + TimeSpan.FromMinutes(30);
        Pass(8 * 3600, Leased(2, QuorumPhase.Running), step: 70, reportedAt: reportedAt);

        var lease = Seconds(DevicePool.RenewalTimeout);
        Assert.Equal(100 + 1800, Seconds(_times.Training));
        Assert.Equal(lease, Seconds(_times.Blocked));
        Assert.Equal(2 * (100 + 1800 + lease), Seconds(_times.DeviceTime));
        Assert.Equal((8 * 3600) - 1800 - lease, Seconds(_times.Queued));
    }

    private static readonly TrialOrder _order = new(1, "hash", new TrialSpec(), new Resources(), false, []);

    private static TrialState Queued() => new() { Order = _order };

    private static TrialState Leased(int devices, QuorumPhase phase) =>
        new()
        {
            Order = _order,
            Phase = TrialPhase.Running,
            Quorum = new QuorumState { Phase = phase },
            Lease = new Lease(
                "sweep/0",
                1,
                [.. Enumerable.Range(0, devices).Select(number => new Device($"a/cpu{number}", "a", "", null!, ""))]
            ),
        };

    /// <summary>Lets time pass while the trial has the given state. The trial updates its times every 5 s, and at the end.</summary>
    private void Pass(
        int seconds,
        TrialState state,
        Blocker? blocker = null,
        int step = 0,
        DateTimeOffset? reportedAt = null
    )
    {
        var end = _now.AddSeconds(seconds);
        while (reportedAt is null && _now.AddSeconds(5) < end)
        {
            _now = _now.AddSeconds(5);
            _times = _times.Count(state, blocker, step, reportedAt, _now);
        }

        _now = end;
        _times = _times.Count(state, blocker, step, reportedAt, _now);
    }

    private static int Seconds(TimeSpan time) => (int)time.TotalSeconds;
}
