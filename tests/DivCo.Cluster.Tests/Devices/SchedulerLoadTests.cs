using System.Diagnostics;
using System.Text.Json;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Storage;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Cluster.Tests.Devices;

public sealed class SchedulerLoadTests(ITestOutputHelper output)
{
    [Theory]
    [Trait("speed", "long")]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public void Ten_users_share_64_devices_for_a_week(int seed)
    {
        var week = new SimulatedWeek(seed);
        week.Run();
        var waits = week.Waits.Select(wait => wait.Minutes).Order().ToList();
        var longest = week.Waits.GroupBy(wait => wait.User, (_, own) => $"{own.Max(wait => wait.Minutes):0}");
        output.WriteLine($"use {week.Use:P1}, lost {week.Loss:P1}, on several servers {week.Spread:P0}");
        output.WriteLine($"{waits.Count(wait => wait <= 10)} of {waits.Count} first trials within ten minutes");
        output.WriteLine(
            $"minutes: median {waits[waits.Count / 2]:0.0}, each user's longest {string.Join(' ', longest)}"
        );
        Assert.InRange(week.Use, 0.95, 1);
        Assert.InRange(week.Loss, 0, 0.03);
        Assert.InRange(waits[waits.Count * 9 / 10], 0, 10);
    }

    /// <summary>In each second, all trials ask, one in 200 leases ends, and the pool takes a turn and encodes its record. Orleans isn't included.</summary>
    [Fact(Explicit = true)]
    public void Measures_the_work_of_the_pool()
    {
        foreach (var servers in (int[])[128, 8, 64, 128, 256, 512])
        {
            var time = new FakeTimeProvider();
            var pool = new DevicePool(new(), time);
            var devices = Enumerable
                .Range(0, servers)
                .SelectMany(index => TestPool.CreateServer($"s{index}", 8))
                .ToList();
            var requests = Enumerable
                .Range(0, 28 * servers)
                .Select(CreateRequest)
                .ToDictionary(request => request.TrialId);
            var seconds = Enumerable.Range(0, 30).Select(_ => MeasureSecond()).ToList();
            var waiting = requests.Count - pool.State.Leases.Count;
            output.WriteLine(
                $"{devices.Count} devices, {waiting} waiting: first second {seconds[0]:0} ms, then {seconds[1..].Average():0.0} ms"
            );

            double MeasureSecond()
            {
                time.Advance(TimeSpan.FromSeconds(1));
                var start = Stopwatch.GetTimestamp();
                foreach (var trial in pool.State.Leases.Keys.Where((_, index) => index % 200 == 0).ToList())
                {
                    pool.Release(trial, token: 0, keepsPlace: false);
                    requests.Remove(trial);
                }

                foreach (var request in requests.Values)
                {
                    pool.Request(request, token: 0);
                }

                pool.RemoveSilent();
                var turn = pool.Plan(devices);
                JsonSerializer.SerializeToUtf8Bytes(turn.State, StateJson.Options);
                pool.Publish(turn);
                return Stopwatch.GetElapsedTime(start).TotalMilliseconds;
            }
        }

        static DeviceRequest CreateRequest(int index) =>
            new($"sweep{index % 50}/{index}", index % 50 < 3 ? 2 << (index % 50) : 1)
            {
                Owner = $"user{index % 10}",
                IsTraining = true,
            };
    }
}
