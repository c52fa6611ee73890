using DivCo.Cluster.Devices;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Cluster.Tests.Devices;

/// <summary>
/// A week of ten users on eight servers with eight devices each. A user submits a sweep of small trials or one large trial, waits
/// for its end, and thinks for up to 16 hours. A start takes 20 to 60 seconds, and the checkpoint of a pause 10.
/// </summary>
internal sealed class SimulatedWeek(int seed)
{
    private const int Tick = 10;
    private const int Concurrent = 32;
    private const int Hour = 3_600;

    private readonly Device[] _devices = [.. "abcdefgh".SelectMany(name => TestPool.CreateServer($"{name}", 8))];
    private readonly List<User> _users =
    [
        .. Enumerable.Range(0, 10).Select(index => new User($"user{index}", new Random((100 * seed) + index))),
    ];
    private readonly FakeTimeProvider _time = new();
    private int _now;

    // Sums of devices over the ticks.
    private double _offeredWhileWaiting;
    private double _usedWhileWaiting;
    private double _used;
    private double _lost;
    private double _fitting;
    private double _spread;

    /// <summary>The share of the devices that trials have, while any trial waits for some.</summary>
    public double Use => _usedWhileWaiting / _offeredWhileWaiting;

    /// <summary>The share of the devices' time that goes into pauses, and into the starts after them.</summary>
    public double Loss => _lost / _used;

    /// <summary>The share of their time that trials with 2 to 8 workers spend on several servers.</summary>
    public double Spread => _spread / _fitting;

    /// <summary>The minutes from each submission until its first trial has devices.</summary>
    public List<(string User, double Minutes)> Waits { get; } = [];

    public void Run()
    {
        var pool = new DevicePool(new(), _time);
        _users.ForEach(Think);
        for (_now = 0; _now < 7 * 24 * Hour; _now += Tick)
        {
            _time.Advance(TimeSpan.FromSeconds(Tick));
            foreach (var user in _users)
            {
                SubmitIfDue(user);

                // A sweep draws its next trial while the others still train.
                user.Trials.Take(Concurrent + 1).ToList().ForEach(trial => Advance(user, trial, pool));
            }

            var turn = pool.Plan(_devices);
            pool.Publish(turn);
            if (turn.Assignments.Exists(trial => trial.Wait?.Cause == WaitCause.Turn))
            {
                _offeredWhileWaiting += _devices.Length;
                _usedWhileWaiting += turn.State.Leases.Values.Sum(lease => lease.Devices.Count);
            }
        }

        _users.ForEach(EndWait);
    }

    private void Think(User user) => user.SubmitsAt = _now + user.Chance.Next(16 * Hour);

    private void SubmitIfDue(User user)
    {
        if (user.Trials.Count > 0 || _now < user.SubmitsAt)
        {
            return;
        }

        var chance = user.Chance;
        var (trials, workers, seconds) =
            chance.Next(3) == 0
                ? (1, 4 << chance.Next(4), chance.Next(2 * Hour, 16 * Hour))
                : (chance.Next(20, 100), chance.Next(1, 3), chance.Next(Hour / 6, 2 * Hour));
        var start = Tick * chance.Next(2, 7);
        for (var index = 0; index < trials; index++)
        {
            var request = new DeviceRequest($"{user.Name}/{index}", workers)
            {
                Owner = user.Name,
                MaxConcurrent = Concurrent,
            };
            user.Trials.Add(new(request, start) { Left = chance.Next(seconds / 2, seconds * 3 / 2) });
        }

        user.IsWaiting = true;
    }

    private void EndWait(User user)
    {
        if (user.IsWaiting)
        {
            Waits.Add((user.Name, (_now - user.SubmitsAt) / 60.0));
            user.IsWaiting = false;
        }
    }

    private void Advance(User user, Trial trial, DevicePool pool)
    {
        var answer = pool.Request(trial.Request, trial.Token);
        if (answer.Lease is not { } lease)
        {
            return;
        }

        EndWait(user);
        Count(trial, lease);
        trial.Token = lease.Token;
        trial.Left -= trial.Request is { IsTraining: true, PauseReason: null } ? Tick : 0;
        trial.Leased += Tick;
        if (trial.Left <= 0)
        {
            pool.Release(lease.TrialId, lease.Token, keepsPlace: false);
            user.Trials.Remove(trial);
            Think(user);
            return;
        }

        if (trial.Request.PauseReason is not null)
        {
            pool.Release(lease.TrialId, lease.Token, keepsPlace: true);
            trial.Request = trial.Request with { PauseReason = null };
            trial.Token = 0;
            trial.Leased = 0;
        }
        else if (answer.PauseReason is { } reason)
        {
            trial.Request = trial.Request with { PauseReason = reason };
            trial.HasPaused = true;
        }

        trial.Request = trial.Request with { IsTraining = trial.Leased >= trial.Start };
        pool.Request(trial.Request, trial.Token);
    }

    private void Count(Trial trial, Lease lease)
    {
        var devices = lease.Devices.Count;
        _used += devices;
        _lost += trial is { Request.PauseReason: not null } or { HasPaused: true, Request.IsTraining: false }
            ? devices
            : 0;
        if (devices is >= 2 and <= 8)
        {
            _fitting += devices;
            _spread += lease.Devices.Any(device => device.Silo != lease.Devices[0].Silo) ? devices : 0;
        }
    }

    private sealed record User(string Name, Random Chance)
    {
        public List<Trial> Trials { get; } = [];

        public int SubmitsAt { get; set; }

        public bool IsWaiting { get; set; }
    }

    /// <summary>A trial with its times in seconds.</summary>
    private sealed class Trial(DeviceRequest request, int start)
    {
        public DeviceRequest Request { get; set; } = request;

        public long Token { get; set; }

        public int Start => start;

        public int Left { get; set; }

        public int Leased { get; set; }

        public bool HasPaused { get; set; }
    }
}
