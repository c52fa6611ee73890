using DivCo.Cluster.Devices;
using static DivCo.Cluster.Tests.Devices.TestPool;

namespace DivCo.Cluster.Tests.Devices;

public sealed class WorkerGroupsTests
{
    private readonly TestPool _pool = new([.. CreateGroup("a", 2), .. CreateGroup("b", 2)]);

    [Fact]
    public void A_trial_follows_its_choice_of_groups()
    {
        foreach (var group in (string[])["b", "a"])
        {
            _pool.Ask(new("t/0", 1) { Groups = new([group]) });
            Assert.Equal(group, _pool.Locate("t/0"));
        }
    }

    [Fact]
    public void A_trial_never_spans_groups_and_leaves_one_that_has_become_too_small()
    {
        _pool.Ask(new("t/0", 2) { Max = 4, Shards = 4 });
        Assert.Equal("aa", _pool.Locate("t/0"));
        _pool.Devices = _pool.Devices[1..];
        _pool.Wait(1);
        Assert.Equal("bb", _pool.Locate("t/0"));
    }

    [Fact]
    public void Each_group_scales_for_the_trials_that_it_could_train()
    {
        _pool.Submit("small", trials: 7);
        _pool.Submit("wide", workers: 8);
        _pool.Submit("typo", workers: 128);
        _pool.Ask(new("chosen/0", 1) { Groups = new(["cold"]) });
        Assert.Equal("a=4 b=3 cold=9", _pool.CountDemand("a=4,b=4,cold=16"));
    }

    [Fact]
    public void Only_a_demand_that_no_group_can_meet_gets_a_warning()
    {
        var groups = new WorkerGroups(_pool.Devices, "cold=16");
        Assert.Empty(groups.ListWarnings(new("t/0", 16)));
        Assert.Mentions(Assert.Single(groups.ListWarnings(new("t/0", 17))), "17 devices", "cold", "16");
        Assert.Mentions(Assert.Single(groups.ListWarnings(new("t/0", 1) { Groups = new(["a", "c"]) })), "'c'");
    }
}
