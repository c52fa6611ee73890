using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Cluster.Tests.Devices;

/// <summary>A device pool whose trials start, shrink and pause in no time. Each start therefore counts as one second.</summary>
internal sealed class TestPool
{
    private readonly FakeTimeProvider _time = new();
    private readonly Dictionary<string, DeviceRequest> _requests = [];
    private readonly Dictionary<string, PoolAnswer> _answers = [];
    private readonly DevicePool _pool;

    public TestPool(params Device[] devices)
    {
        Devices = devices;
        _pool = new(new(), _time);
    }

    public Device[] Devices { get; set; }

    public List<Assignment> Assignments { get; private set; } = [];

    /// <summary>The trial and the reason of each pause so far.</summary>
    public List<string> Pauses { get; } = [];

    /// <summary>The trials of those pauses that were preemptions.</summary>
    public List<string> Preempted { get; } = [];

    public DevicePoolState State => _pool.State;

    /// <summary>The ids of the trials that have devices, separated by spaces.</summary>
    public string Running => string.Join(' ', State.Leases.Keys.Order(StringComparer.Ordinal));

    public static Device[] CreateServer(string name, int devices, string hardware = "cpu") =>
        [
            .. from index in Enumerable.Range(0, devices)
            select new Device($"{name}/cpu{index}", name, hardware, new("http://127.0.0.1:1"), name)
            {
                SiloCores = devices,
            },
        ];

    public static Device[] CreateGroup(string name, int devices) =>
        [.. CreateServer(name, devices).Select(device => device with { Group = name })];

    /// <summary>Returns the quota that a turn's new devices exceed. Null if there is none. A lowered limit only takes devices away.</summary>
    public static string? FindExceeded(PoolTurn turn) =>
        (
            from quota in turn.State.Quotas
            let trials = turn.Assignments.FindAll(trial => quota.Users.Names.Contains(trial.Request.Owner))
            where trials.Exists(trial => trial.Added.Count > 0)
            where
                trials.Sum(trial =>
                    (trial.Held.Count(device => device.Cordon?.Cause != CordonCause.Folder) + trial.Added.Count)
                    * trial.Request.Threads
                ) > quota.MaxDevices
            select $"{quota.Name} exceeds its limit of devices"
        ).FirstOrDefault();

    /// <summary>Returns the rule that these leases break. Null if they keep all.</summary>
    public static string? FindViolation(PoolTurn turn)
    {
        var state = turn.State;

        // A lease lists the devices of a crashed server until its trial returns them. Nothing runs there.
        var living = turn.Assignments.ToDictionary(
            trial => trial.Request.TrialId,
            trial => trial.Held.Concat(trial.Added.Select(worker => worker[0])).Select(device => device.Silo)
        );

        // A lowered limit only pauses trials, so it counts when one starts.
        var started = turn.Assignments.Where(trial => trial.Held is []).Select(trial => trial.Request.TrialId).ToList();
        foreach (var lease in state.Leases.Values)
        {
            var others = state.Leases.Values.Where(other => other.TrialId != lease.TrialId).ToList();
            var servers = others.SelectMany(other => living[other.TrialId]);
            var violation = lease switch
            {
                _ when others.Exists(other => other.ListHeld().Intersect(lease.ListHeld()).Any()) => "shares a device",
                { IsExclusive: true } when living[lease.TrialId].Intersect(servers).Any() => "shares a server",
                _ when lease.Devices.Any(device => device.GetClass(lease.Request.Runtime) != lease.GetClass()) =>
                    "mixes hardware classes",
                _ when started.Contains(lease.TrialId)
                        && others.Count(other => other.Request.Sweep == lease.Request.Sweep)
                            >= lease.Request.MaxConcurrent => "exceeds its sweep's limit",
                _ => null,
            };
            if (violation is not null)
            {
                return $"trial {lease.TrialId} {violation}";
            }
        }

        return null;
    }

    /// <summary>Returns the server of each of a trial's workers, such as "aab".</summary>
    public string Locate(string trial) =>
        string.Concat(
            (_answers[trial].Lease?.Devices ?? []).Select(device => device.Silo).Order(StringComparer.Ordinal)
        );

    public string Explain(string trial) => _answers[trial].Wait!.Reason;

    public WaitingList ListQueue(int most) => _pool.ListQueue(most);

    public PoolAnswer Ask(DeviceRequest request)
    {
        _requests[request.TrialId] = request;
        Settle();
        return _answers[request.TrialId];
    }

    /// <summary>Adds a sweep that has the name of its owner.</summary>
    public void Submit(string owner, int trials = 1, int workers = 1, int priority = 0)
    {
        for (var index = 0; index < trials; index++)
        {
            Ask(new($"{owner}/{index}", workers, priority) { Owner = owner });
        }
    }

    public void Limit(params Quota[] quotas)
    {
        _pool.AnnounceQuotas("gateway", quotas);
        Settle();
    }

    /// <summary>Returns the demand of each group, such as "a=2 b=0".</summary>
    public string CountDemand(string? sizes) =>
        string.Join(
            ' ',
            new WorkerGroups(Devices, sizes)
                .CountDemand(Assignments, State.Quotas)
                .Select(group => $"{group.Key}={group.Value}")
        );

    public void End(string trial)
    {
        _requests.Remove(trial);
        _answers.Remove(trial);
        _pool.Release(trial, token: 0, keepsPlace: false);
        Settle();
    }

    public void Wait(int seconds)
    {
        _time.Advance(TimeSpan.FromSeconds(seconds));
        Settle();
    }

    /// <summary>Returns the mean number of devices that each owner has during a day.</summary>
    public Dictionary<string, double> MeasureDay()
    {
        const int Samples = 24 * 12;
        var means = _requests.Values.Select(request => request.Owner).Distinct().ToDictionary(owner => owner, _ => 0.0);
        for (var sample = 0; sample < Samples; sample++)
        {
            Wait(24 * 3_600 / Samples);
            foreach (var lease in State.Leases.Values)
            {
                means[lease.Request.Owner] += (double)lease.Devices.Count / Samples;
            }
        }

        return means;
    }

    /// <summary>Takes turns until nothing changes any more.</summary>
    private void Settle()
    {
        for (var round = 0; round < 100; round++)
        {
            _requests.Values.ToList().ForEach(Obey);
            if (round > 0 && !_pool.HasNews)
            {
                return;
            }

            var turn = _pool.Plan(Devices);
            _pool.Publish(turn);
            Assignments = turn.Assignments;
            Assert.Null(FindViolation(turn) ?? FindExceeded(turn));
        }

        Assert.Fail($"The scheduler never comes to rest: {string.Join("; ", Pauses.TakeLast(4))}");
    }

    private void Obey(DeviceRequest request)
    {
        var trial = request.TrialId;
        var lease = State.Leases.GetValueOrDefault(trial);
        request = lease is null ? request : request.On(lease);
        var answer = _pool.Request(request with { IsTraining = lease is not null }, lease?.Token ?? 0);
        if (answer.PauseReason is { } reason)
        {
            Pauses.Add($"{trial}: {reason}");
            Preempted.AddRange(answer.IsPreempted ? [trial] : []);
            _pool.Release(trial, lease!.Token, keepsPlace: true);
            _pool.Request(request, token: 0);
        }
        else if (answer.Lost.Count + answer.Surplus.Count > 0)
        {
            _pool.Shrink(trial, lease!.Token, [.. answer.Lost, .. answer.Surplus]);
        }

        _requests[trial] = request;
        _answers[trial] = answer;
    }
}
