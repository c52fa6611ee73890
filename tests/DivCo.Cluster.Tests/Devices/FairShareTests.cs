using DivCo.Cluster.Devices;
using static DivCo.Cluster.Tests.Devices.TestPool;

namespace DivCo.Cluster.Tests.Devices;

public sealed class FairShareTests
{
    private const int Payoff = 10;
    private const int Hour = 3_600;

    [Theory]
    [InlineData(6)]
    [InlineData(8)]
    [InlineData(12)]
    public void Over_a_day_a_wide_trial_gets_about_an_equal_share_and_a_range_no_less(int workers)
    {
        const double Equal = 12 / 4.0;
        var insisting = MeasureBesideThreeSweeps(new("wide/0", workers));
        var accepting = MeasureBesideThreeSweeps(new("wide/0", 1) { Max = workers, Shards = 120 });
        Assert.InRange(insisting, Equal / 1.5, Equal * 1.5);
        Assert.InRange(accepting, insisting, Equal * 1.5);

        static double MeasureBesideThreeSweeps(DeviceRequest request)
        {
            var pool = new TestPool(CreateServer("a", 12));
            Array.ForEach(["ann", "bob", "cy"], owner => pool.Submit(owner, trials: 5));
            pool.Ask(request with { Owner = "wide" });
            var means = pool.MeasureDay();
            Assert.InRange(means.Values.Sum(), 0.95 * 12, 12.001);
            Assert.InRange(pool.Pauses.Count, 1, 12 * 24); // a pause of a minute then costs less than 2 %
            return means["wide"];
        }
    }

    [Theory]
    [InlineData(3, 0)]
    [InlineData(7, 0)]
    [InlineData(8, 1)]
    public void A_range_starts_with_as_many_devices_as_its_largest_number(int workers, int priority)
    {
        foreach (var fewest in (int[])[workers, 1])
        {
            var pool = new TestPool(CreateServer("a", 8));
            pool.Submit("ann", trials: 8);
            pool.Wait(Payoff);
            pool.Ask(
                new("bob/0", fewest, priority)
                {
                    Owner = "bob",
                    Max = workers,
                    Shards = workers,
                }
            );
            pool.Wait(Payoff);
            Assert.Equal(workers, pool.Locate("bob/0").Length);
        }
    }

    [Fact]
    public void The_ranges_of_two_owners_divide_the_devices_for_good()
    {
        var pool = new TestPool(CreateServer("a", 8));
        foreach (var owner in (string[])["ann", "bob"])
        {
            pool.Ask(
                new($"{owner}/0", 1)
                {
                    Owner = owner,
                    Max = 8,
                    Shards = 840,
                }
            );
        }

        for (var hour = 0; hour < 12; hour++)
        {
            pool.Wait(Hour);
            Assert.Equal(("aaaa", "aaaa"), (pool.Locate("ann/0"), pool.Locate("bob/0")));
        }

        Assert.Empty(pool.Pauses);
    }

    [Fact]
    public void A_newcomer_does_not_wait_for_a_queue_of_short_wide_trials()
    {
        var pool = new TestPool(CreateServer("a", 4));
        pool.Submit("bob", trials: 3, workers: 4);
        pool.Submit("ann");
        pool.Wait(1);
        pool.End("bob/0");
        Assert.Equal("ann/0", pool.Running);
    }

    [Fact]
    public void A_small_trial_that_keeps_a_wide_one_waiting_answers_for_the_idle_devices()
    {
        var pool = new TestPool(CreateServer("a", 8));
        pool.Submit("small");
        pool.Submit("wide", workers: 8);
        var means = pool.MeasureDay();
        Assert.InRange(means["small"], 0.35, 0.65);
        Assert.InRange(means["wide"], 0.35 * 8, 0.65 * 8);
    }

    [Fact]
    public void The_cores_of_further_threads_count_as_use()
    {
        var pool = new TestPool(CreateServer("a", 4));
        pool.Ask(new("ann/0", 1) { Owner = "ann", Threads = 3 });
        pool.Submit("bob", trials: 2);
        Assert.Equal(3, pool.State.Uses.Single(use => use.Owner == "ann").Present);
    }

    [Theory]
    [InlineData(8, 1)]
    [InlineData(8, 3)]
    [InlineData(64, 8)]
    public void A_night_on_idle_devices_costs_no_wait_in_the_morning(int devices, int others)
    {
        var pool = new TestPool(CreateServer("a", devices));
        pool.Submit("alice", trials: devices + 1); // her own queue doesn't count either
        pool.Wait(12 * Hour);
        for (var index = 0; index <= devices; index++)
        {
            pool.End($"alice/{index}");
        }

        for (var user = 0; user < others; user++)
        {
            pool.Submit($"user{user}", trials: devices);
        }

        pool.Wait(Payoff);
        pool.Ask(new("debug/0", 1) { Owner = "alice" });
        pool.Wait(Payoff);
        Assert.Equal("a", pool.Locate("debug/0"));
    }

    [Fact]
    public void A_range_that_lacks_workers_counts_as_waiting()
    {
        var pool = new TestPool(CreateServer("a", 8));
        pool.Submit("ann", workers: 7);
        pool.Ask(
            new("bob/0", 1)
            {
                Owner = "bob",
                Max = 8,
                Shards = 8,
            }
        );
        var means = pool.MeasureDay();
        Assert.InRange(means["bob"], 4 / 1.5, 4 * 1.5);
    }

    [Fact]
    public void Use_in_one_group_does_not_count_in_another()
    {
        var pool = new TestPool([.. CreateGroup("a", 2), .. CreateGroup("b", 8)]);
        pool.Ask(new("ann/0", 8) { Owner = "ann" });
        pool.Submit("bob", trials: 2);
        pool.Ask(new("cy/0", 8, Priority: -1) { Owner = "cy" }); // so that Ann's use counts
        pool.Wait(10 * Hour);
        pool.Ask(new("ann/1", 1) { Owner = "ann", Groups = new(["a"]) });
        Assert.Equal("a", pool.Locate("ann/1"));
    }

    [Fact]
    public void A_trial_takes_free_devices_of_any_group_before_it_pauses_another()
    {
        var pool = new TestPool([.. CreateGroup("a", 2), .. CreateGroup("b", 3)]);
        pool.Ask(new("ann/0", 2) { Owner = "ann", Groups = new(["b"]) });
        pool.Ask(new("bob/0", 2) { Owner = "bob", Groups = new(["a"]) });
        pool.Ask(new("cy/0", 2, Priority: -1) { Owner = "cy", Groups = new(["a"]) }); // so that Bob's use counts
        pool.Wait(10 * Hour);
        pool.Ask(new("ann/1", 1) { Owner = "ann" });
        Assert.Equal(("b", 0), (pool.Locate("ann/1"), pool.Pauses.Count));
        pool.Ask(new("ann/2", 1) { Owner = "ann" });
        Assert.Equal("a", pool.Locate("ann/2"));
    }
}
