using DivCo.Cluster.Devices;

namespace DivCo.Cluster.Tests.Devices;

/// <summary>The pool's decisions about workers with several threads.</summary>
public sealed class CoreGroupsTests
{
    private DevicePoolState _state = new();
    private Device[] _devices = [.. Silo("a", 3), .. Silo("b", 3)];

    [Fact]
    public void A_worker_holds_its_cores_on_one_silo_until_it_leaves()
    {
        var lease = Assert.Single(Grant(Ask("t/0", threads: 2) with { Max = 3 }));
        Assert.Equal(["a/cpu0", "b/cpu0"], lease.Devices.Select(device => device.Id));
        Assert.Equal(["a/cpu2", "b/cpu2"], ListFree());
        Assert.Empty(Grant(Ask("t/1", threads: 2)));
        Assert.Equal(6, DeviceLeases.CountWanted(_state, [Ask("t/1", threads: 2)]));

        _state = DeviceLeases.Shrink(_state, "t/0", lease.Token, ["a/cpu0"]);
        Assert.Equal(["a/cpu0", "a/cpu1", "a/cpu2", "b/cpu2"], ListFree());
        var extension = Extend(lease, max: 3);
        Assert.Equal(2, extension.Offer!.Devices);
        Assert.Equal(lease.ListHeld().Order(), extension.Lease!.ListHeld().Order());
    }

    [Fact]
    public void Later_trials_only_get_silos_that_are_too_small_for_a_waiting_one()
    {
        _devices = Silo("a", 3);
        Grant(Ask("t/0"));
        _devices = [.. _devices, .. Silo("small", 1)];
        var lease = Assert.Single(Grant(Ask("t/1", threads: 3), Ask("t/2"), Ask("t/3")));
        Assert.Equal(["small/cpu0"], lease.ListHeld());
    }

    [Theory]
    [InlineData(3, "largest server has 3")]
    [InlineData(0, "no server")]
    public void A_trial_that_never_fits_names_the_fix_and_blocks_nobody(int cores, string supply)
    {
        _devices = [.. _devices.Select(device => device with { SiloCores = cores })];
        var large = Ask("t/0", threads: Math.Max(2, cores + 1));
        var answer = DeviceLeases.ExplainWait(_state, _devices, [large], large);
        Assert.True(answer.HasProblem);
        Assert.Mentions(answer.Reason, "trial.threads", supply, $"cpu:{large.Threads}");
        Assert.Equal("t/1", Assert.Single(Grant(large, Ask("t/1"))).TrialId);
    }

    [Theory]
    [InlineData(1, 8, 3, 5)]
    [InlineData(1, 6, 3, 5)]
    [InlineData(2, 4, 1, 3)]
    [InlineData(2, 4, 3, 2)]
    [InlineData(2, 2, 4, 2)]
    public void A_grown_lease_returns_what_a_waiting_trial_lacks(int threads, int workers, int wanted, int kept)
    {
        _devices = Silo("a", 8);
        var lease = Assert.Single(Grant(Ask("t/0", threads) with { Max = workers }));
        Assert.Equal(kept, Extend(lease, workers, Ask("t/1", wanted)).Offer!.Devices);
    }

    [Fact]
    public void A_lease_that_lost_a_silo_gives_way_if_the_rest_has_too_few_whole_groups()
    {
        var lease = Assert.Single(Grant(new WaitingTrial("t/0", 2) { Threads = 2 }));
        _devices = [.. Silo("a", 3), .. Silo("small", 1)];
        _state = DeviceLeases.Shrink(_state, "t/0", lease.Token, Extend(lease, max: 2).Lost);
        Assert.True(Extend(lease, max: 2) is { Yield: false, Lease.IsShort: true });
        Assert.True(Extend(lease, max: 2, Ask("t/1", threads: 3)).Yield);

        _devices = [.. _devices, .. Silo("c", 2)];
        Assert.Empty(Grant(Ask("t/1", threads: 2)));
        Assert.Equal(["a/cpu0", "a/cpu1", "c/cpu0", "c/cpu1"], Extend(lease, max: 2).Lease!.ListHeld().Order());
    }

    private static Device[] Silo(string name, int cores) =>
        [
            .. from core in Enumerable.Range(0, cores)
            select new Device($"{name}/cpu{core}", name, "cpu", new("http://127.0.0.1:1"), "1") { SiloCores = cores },
        ];

    private static WaitingTrial Ask(string trial, int threads = 1) => new(trial, 1) { Threads = threads };

    private IReadOnlyList<Lease> Grant(params WaitingTrial[] waiting)
    {
        (_state, var granted) = DeviceLeases.GrantWaiting(_state, _devices, waiting);
        return granted;
    }

    private LeaseExtension Extend(Lease lease, int max, params WaitingTrial[] waiting) =>
        LeaseGrowth.Decide(_state, _devices, waiting, lease.TrialId, lease.Token, max);

    private IEnumerable<string> ListFree() =>
        DeviceUse.List(_state, _devices).Where(use => use.TrialId is null).Select(use => use.Device.Id);
}
