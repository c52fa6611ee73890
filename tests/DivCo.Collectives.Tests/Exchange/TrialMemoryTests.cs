using DivCo.Collectives.Exchange;

namespace DivCo.Collectives.Tests.Exchange;

public sealed class TrialMemoryTests
{
    [Fact]
    public void The_oldest_unused_trial_is_evicted_first_and_one_in_use_never()
    {
        var inUse = new HashSet<string> { "b1" };
        var memory = new RecentTrials<string>(inUse.Contains, limit: 3);
        foreach (var name in (string[])["a", "b", "c"])
        {
            memory.Set(name, name + 1);
        }

        memory.Set("a", "a2");
        memory.Set("d", "d1");
        Assert.Equal(["a2", "b1", null, "d1"], ((string[])["a", "b", "c", "d"]).Select(memory.Get));

        inUse.UnionWith(["a2", "d1"]);
        memory.Set("e", "e1");
        Assert.Equal(4, memory.Count);
        inUse.Clear();
        memory.Set("f", "f1");
        Assert.Equal([null, null, "d1", "e1", "f1"], ((string[])["a", "b", "d", "e", "f"]).Select(memory.Get));
    }

    [Fact]
    public void A_process_that_trains_many_trials_remembers_a_bounded_number()
    {
        var hub = new ExchangeHub();
        using var first = hub.Join(
            Ranks.LocalQuorum(1, epoch: 7, trialId: "long/0"),
            0,
            ExchangeTimeouts.Default,
            TestContext.Current.CancellationToken
        );
        for (var trial = 0; trial < 300; trial++)
        {
            using var one = hub.Join(
                Ranks.LocalQuorum(1, trialId: $"short/{trial}"),
                0,
                ExchangeTimeouts.Default,
                TestContext.Current.CancellationToken
            );
            using var offer = hub.OfferState($"short/{trial}", 2, new StateOffer("silo/cpu000", 0, []));
        }

        // The hub has forgotten the first short trial, so it accepts the same quorum epochs again.
        hub.Join(
                Ranks.LocalQuorum(1, trialId: "short/0"),
                0,
                ExchangeTimeouts.Default,
                TestContext.Current.CancellationToken
            )
            .Dispose();
        hub.OfferState("short/0", 2, new StateOffer("silo/cpu000", 0, [])).Dispose();

        // The hub still knows the trial that is training, so it refuses an older quorum epoch.
        Assert.Throws<InvalidOperationException>(() =>
            hub.Join(
                Ranks.LocalQuorum(1, epoch: 6, trialId: "long/0"),
                0,
                ExchangeTimeouts.Default,
                TestContext.Current.CancellationToken
            )
        );
    }
}
