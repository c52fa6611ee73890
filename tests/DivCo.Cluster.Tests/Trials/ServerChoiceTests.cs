using DivCo.Api.V1;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Tests.Devices;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;
using Device = DivCo.Cluster.Devices.Device;

namespace DivCo.Cluster.Tests.Trials;

/// <summary>A trial asks the pool's real rules for devices, and its workers report what their servers have.</summary>
public sealed class ServerChoiceTests
{
    private static readonly WorkerFitness _old = new() { Versions = "python 3.13.1, torch 2.10.0" };
    private static readonly WorkerFitness _new = new() { Versions = "python 3.13.1, torch 2.14.0" };
    private static readonly WorkerFitness _lacking = new() { Lack = "no module timm\nTraceback" };

    private readonly Dictionary<Device, WorkerFitness> _cluster = [];
    private DateTimeOffset _now = DateTimeOffset.UnixEpoch;
    private TrialState _state = new();
    private TrialConflict _conflict;
    private int _leases;

    [Fact]
    public void A_trial_goes_to_the_server_that_has_its_package_and_counts_no_crash()
    {
        Add("a", _lacking);
        Add("b", _lacking, devices: 2);
        Add("c", _old, devices: 3);
        Assert.Equal(["c/0"], Start(workers: 1));
        Assert.Equal((3, 0), (_leases, _state.Crashes.Count));
        Assert.Mentions(_state.Warning!, "server a: no module timm", "server b: no module timm");
    }

    [Fact]
    public void If_all_servers_lack_something_the_trial_fails_once_with_one_traceback()
    {
        Add("a", _lacking);
        Add("b", _lacking);
        Assert.Empty(Start(workers: 1));
        Assert.Equal((TrialPhase.Failed, 2), (_state.Phase, _leases));
        Assert.EndsWith("a: no module timm; b: no module timm\nTraceback", _state.Reason, StringComparison.Ordinal);
    }

    /// <summary>Tries all clusters of up to five servers, and compares the outcome with a count of the devices that have equal versions.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public void A_trial_trains_if_and_only_if_enough_devices_have_equal_versions(int workers)
    {
        const int Servers = 5;
        WorkerFitness[] kinds = [_old, _new, _lacking];
        for (var number = 0; number < Math.Pow(kinds.Length, Servers); number++)
        {
            _cluster.Clear();
            for (int server = 0, rest = number; server < Servers; server++, rest /= kinds.Length)
            {
                Add($"s{server}", kinds[rest % kinds.Length]);
            }

            var chosen = Start(workers);
            var most = Math.Max(_cluster.Values.Count(_old.Equals), _cluster.Values.Count(_new.Equals));
            Assert.Equal(most >= workers ? TrialPhase.Running : TrialPhase.Failed, _state.Phase);
            var used = _cluster.Where(one => chosen.Contains(one.Key.Id)).Select(one => one.Value).Distinct().ToList();
            Assert.True(used is [] or [{ Lack: null }], $"cluster {number}");
        }
    }

    [Fact]
    public void Other_versions_are_named_with_both_servers()
    {
        Add("a", _old);
        Add("b", _new);
        Assert.Empty(Start(workers: 2));
        Assert.Mentions(_state.Reason, "2 devices", "a: it has torch 2.10.0", "b has torch 2.14.0");
        Assert.DoesNotContain("python", _state.Reason, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_trial_waits_a_while_for_the_only_fit_server(bool returns)
    {
        Add("a", _lacking);
        Add("b", _old);
        Start(workers: 1);

        _now += TimeSpan.FromHours(5);
        _cluster.Remove(_cluster.Keys.Single(device => device.Silo == "b"));
        _state = TrialLifecycle.Requeue(_state, "lost its server");
        Assert.Empty(Continue());
        Assert.Equal(TrialPhase.Queued, _state.Phase);

        _now += ServerChoice.Patience;
        if (returns)
        {
            Add("b", _new);
        }

        Continue();
        Assert.Equal(returns ? TrialPhase.Running : TrialPhase.Failed, _state.Phase);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void After_a_failed_upgrade_a_trial_waits_for_a_rollback_or_for_consent(bool rollsBack)
    {
        Add("a", new() { Lack = "other bits", IsFailedUpgrade = true });
        Assert.Empty(Start(workers: 1));
        _now += TimeSpan.FromDays(3);
        Assert.Empty(Continue());
        Assert.Equal((TrialPhase.Queued, TrialConflict.NotExact, 1), (_state.Phase, _conflict, _leases));

        if (rollsBack)
        {
            _cluster.Clear();
            Add("a", _old);
        }
        else
        {
            _cluster[_cluster.Keys.Single()] = _old;
            _state = TrialLifecycle.ApplyOrder(_state, _state.Order! with { Inexact = true });
        }

        Assert.Equal(["a/0"], Continue());
        Assert.Null(_state.Warning);
    }

    private void Add(string server, WorkerFitness fitness, int devices = 1)
    {
        var process = $"{Guid.NewGuid():n}";
        for (var number = 0; number < devices; number++)
        {
            var device = new Device($"{server}/{number}", server, "cpu", new Uri("http://127.0.0.1:1"), process);
            _cluster[device with { StepHardwareClass = "cpu" }] = fitness;
        }
    }

    private List<string> Start(int workers)
    {
        var trial = new TrialSpec { Module = "train.py:Step" };
        _state = TrialLifecycle.ApplyOrder(
            new(),
            new(1, "hash", trial, new() { Workers = WorkerCount.Exactly(workers) }, Stop: false, [])
        );
        return Continue();
    }

    /// <summary>Returns the devices on which the trial trains in the end. Empty if it fails or waits.</summary>
    private List<string> Continue()
    {
        for (var round = 0; round < 100; round++)
        {
            var resume = new ResumePoint(Checkpoint: null);
            var request = resume.CreateRequest("t/0", _state);
            var answer = new TestPool([.. _cluster.Keys]).Ask(request);
            var view = resume.CreateView(_state, answer, _now) with { Announced = [.. _cluster.Keys] };
            var decision = TrialLifecycle.Next(_state, view, QuorumTimeouts.Default);
            _state = decision.Done ?? decision.State;
            _conflict = decision.Conflict;
            if (_state.Phase == TrialPhase.Failed || decision.IsWaiting)
            {
                return [];
            }

            if (_state.Lease is { } lease && Keeps(lease))
            {
                return [.. lease.Devices.Select(device => device.Id)];
            }
        }

        throw new InvalidOperationException($"The trial tries servers for ever: {_state}");
    }

    /// <summary>Lets the workers report. If one of them is unfit, the trial goes back into the queue.</summary>
    private bool Keeps(Lease lease)
    {
        _leases++;
        TrialView view;
        TrialDecision? decision = null;
        do
        {
            _state = decision?.State ?? _state;
            var lost = lease.Devices.Where(_state.Servers.IsUnfit).Select(device => device.Id).ToHashSet();
            var reports = lease.Devices.ToDictionary(device => device.Id, Report);
            view = new(lease, "", new(lease.Devices, lost, reports, QuorumSource.Beginning, Stop: false, _now), _now);
            decision = ServerChoice.Check(_state, view);
        } while (decision is not null);

        Assert.Null(CrashLimit.Check(_state, view));
        var isFit = view.Quorum!.Lost.Count == 0;
        _state = isFit ? _state : TrialLifecycle.Requeue(_state with { Quorum = new() }, "lost a device");
        return isFit;
    }

    private ReceivedReport Report(Device device)
    {
        var report = new QuorumReport(device.Incarnation, 1, QuorumMemberPhase.Running, null, false, null, "");
        return new(report with { Fitness = _cluster[device] }, _now);
    }
}
