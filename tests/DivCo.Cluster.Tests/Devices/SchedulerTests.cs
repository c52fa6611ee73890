using CsCheck;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Sweeps.Settings;
using static DivCo.Cluster.Tests.Devices.TestPool;

namespace DivCo.Cluster.Tests.Devices;

public sealed class SchedulerTests
{
    private const int Payoff = 10;
    private const int Turn = 600;

    private readonly TestPool _pool = new(CreateServer("a", 4));

    [Theory]
    [InlineData(4, 4, "4 0 0")]
    [InlineData(4, 2, "2 2 0")]
    [InlineData(7, 4, "4 0 0")]
    [InlineData(3, 4, "2 0 0")]
    [InlineData(1, 4, "1 0 0")]
    public void Loops_take_turns_to_have_a_GPU_for_each_shard_or_as_many_as_there_are(
        int gpus,
        int shards,
        string workers
    )
    {
        _pool.Devices = CreateGpus(gpus);
        Assert.Equal(workers, SubmitLoops(shards));
        _pool.End("bob/0");
        Assert.Equal(workers[..1], $"{_pool.Locate("bob/1").Length}");
    }

    [Fact]
    public void Loops_on_CPUs_get_their_fewest_workers_first()
    {
        _pool.Devices = [.. _pool.Devices.Select(device => device with { StepHardwareClass = "step" })];
        Assert.Equal("1 1 1", SubmitLoops(shards: 4));
    }

    [Fact]
    public void A_loop_does_not_wait_for_GPUs_that_are_cordoned()
    {
        var gpus = CreateGpus(4);
        gpus[3] = gpus[3] with { Cordon = new(gpus[3].Id, CordonCause.Operator, "repair") };
        _pool.Devices = gpus;
        Assert.Equal("2 0 0", SubmitLoops(shards: 4));
    }

    [Fact]
    public void A_loop_does_not_wait_for_more_GPUs_than_its_quota_allows()
    {
        _pool.Devices = CreateGpus(4);
        _pool.Limit(new Quota("bob", new(["bob"])) { MaxDevices = 2 });
        Assert.Equal("2 0 0", SubmitLoops(shards: 4));
    }

    [Fact]
    public void A_higher_priority_pauses_the_latest_trial_which_then_continues_before_new_ones()
    {
        _pool.Submit("bob", trials: 5);
        _pool.Submit("ops", priority: 1);
        _pool.Wait(1);
        Assert.Mentions(Assert.Single(_pool.Pauses), "bob/3", "ops/0", "priority");
        Assert.Equal(["bob/3"], _pool.Preempted);
        Assert.Equal([2, 3, 4, 5, 6, 1], _pool.Assignments.Select(trial => trial.Place));
        _pool.End("ops/0");
        Assert.Equal("bob/0 bob/1 bob/2 bob/3", _pool.Running);
    }

    [Fact]
    public void The_queue_lists_waiting_trials_in_the_order_in_which_they_start()
    {
        _pool.Submit("huge", workers: 9);
        _pool.Submit("bob", trials: 6);
        _pool.Wait(3);
        _pool.Submit("ann");
        var queue = _pool.ListQueue(most: 9).First;
        Assert.Equal(["ann/0", "bob/4", "bob/5", "huge/0"], queue.Select(trial => trial.Request.TrialId));
        Assert.Equal([1, 2, 3, 0], queue.Select(trial => trial.Place));
        Assert.Equal([0, 3, 3, 3], queue.Select(trial => trial.Waited.TotalSeconds));
        Assert.All(queue, trial => Assert.Equal(_pool.Explain(trial.Request.TrialId), trial.Reason));
        Assert.Equal((1, 4), (_pool.ListQueue(most: 1).First.Count, _pool.ListQueue(most: 1).Length));
        foreach (var (index, next) in queue.Take(3).Index())
        {
            _pool.End($"bob/{index}");
            Assert.Contains(next.Request.TrialId, _pool.State.Leases.Keys);
        }
    }

    [Fact]
    public void Owners_get_equal_shares_once_the_running_trials_have_paid_for_their_start()
    {
        _pool.Submit("bob", trials: 9);
        _pool.Submit("ann", trials: 9);
        _pool.Wait(Payoff - 1);
        Assert.Mentions(_pool.Explain("ann/0"), "bob/", "pay for its start");
        _pool.Wait(1);
        Assert.Equal("ann/0 ann/1 bob/0 bob/1", _pool.Running);
        _pool.Wait(100 * Turn);
        Assert.Equal(2, _pool.Pauses.Count);
    }

    [Fact]
    public void Owners_take_turns_on_devices_that_they_cannot_divide()
    {
        _pool.Submit("bob", workers: 4);
        _pool.Submit("ann", workers: 3);
        _pool.Wait(Turn - 1);
        Assert.Equal("bob/0", _pool.Running);
        _pool.Wait(Turn);
        Assert.Equal("ann/0", _pool.Running);
        Assert.Mentions(Assert.Single(_pool.Pauses), "ann/0", "recently used fewer");
    }

    [Fact]
    public void A_trial_that_would_lose_state_gets_no_time_slice_but_pauses_for_a_higher_priority()
    {
        _pool.Ask(new("bob/0", 4) { Owner = "bob", LosesState = true });
        _pool.Submit("ann", workers: 3);
        _pool.MeasureDay();
        Assert.Empty(_pool.Pauses);
        Assert.Mentions(_pool.Explain("ann/0"), "bob/0", "lose state");
        _pool.Submit("ops", priority: 1);
        Assert.Equal("ann/0 ops/0", _pool.Running);
    }

    [Fact]
    public void Small_trials_borrow_idle_devices_but_cannot_starve_a_large_one()
    {
        _pool.Submit("ann");
        _pool.Submit("bob", workers: 4);
        _pool.Submit("cy", trials: 9);
        Assert.Equal("ann/0 cy/0 cy/1 cy/2", _pool.Running);
        Assert.Mentions(_pool.Explain("bob/0"), "4 devices", "cy/0", "its turn");
        _pool.Wait(2 * Turn);
        _pool.End("cy/0");
        Assert.Equal("bob/0", _pool.Running);
    }

    [Fact]
    public void An_owners_ranges_share_what_its_other_trials_leave_without_a_pause()
    {
        _pool.Ask(
            new("t/0", 1)
            {
                Owner = "bob",
                Max = 4,
                Shards = 4,
            }
        );
        _pool.Submit("huge", workers: 9);
        Assert.Equal("aaaa", _pool.Locate("t/0"));
        _pool.Submit("bob", trials: 3);
        Assert.Equal("a", _pool.Locate("t/0"));
        _pool.End("bob/0");
        _pool.End("bob/1");
        _pool.Wait(1);
        Assert.Equal("aa", _pool.Locate("t/0")); // four shards gain nothing from a third worker
        _pool.End("bob/2");
        _pool.Ask(
            new("t/1", 1)
            {
                Owner = "bob",
                Max = 4,
                Shards = 4,
            }
        );
        Assert.Equal(("aa", "aa"), (_pool.Locate("t/0"), _pool.Locate("t/1")));
        Assert.Empty(_pool.Pauses);
    }

    [Fact]
    public void A_range_keeps_a_part_of_its_next_size_until_another_trial_can_use_it()
    {
        _pool.Ask(new("t/0", 1, Priority: 1) { Max = 4, Shards = 4 });
        _pool.Devices = _pool.Devices[..3];
        _pool.Wait(1);
        Assert.Equal("aaa", _pool.Locate("t/0"));
        _pool.Submit("bob");
        Assert.Equal(("aa", "a"), (_pool.Locate("t/0"), _pool.Locate("bob/0")));
    }

    [Fact]
    public void A_trial_can_raise_its_minimum_while_it_runs()
    {
        _pool.Submit("bob", trials: 4);
        _pool.Ask(new("bob/0", 3) { Owner = "bob" });
        _pool.Wait(Payoff);
        Assert.Equal(("bob/0 bob/1", "aaa"), (_pool.Running, _pool.Locate("bob/0")));
    }

    [Fact]
    public void Small_trials_fill_one_server_and_a_range_starts_where_it_can_grow()
    {
        _pool.Devices = [.. CreateServer("a", 4), .. CreateServer("b", 3)];
        _pool.Submit("bob", trials: 2);
        _pool.Ask(new("t/0", 1) { Max = 4, Shards = 4 });
        Assert.Equal(("b", "b", "aaaa"), (_pool.Locate("bob/0"), _pool.Locate("bob/1"), _pool.Locate("t/0")));
    }

    [Fact]
    public void A_trial_on_two_servers_moves_to_one()
    {
        _pool.Devices = [.. CreateServer("a", 4), .. CreateServer("b", 4)];
        _pool.Submit("bob", trials: 2, workers: 3);
        _pool.Submit("ann", workers: 2);
        _pool.End("bob/1");
        Assert.Equal("ab", _pool.Locate("ann/0"));
        _pool.Wait(Payoff);
        Assert.Equal("bb", _pool.Locate("ann/0"));
        Assert.Empty(_pool.Preempted);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void The_last_trial_of_a_server_only_moves_if_that_server_then_stops(bool stops)
    {
        var last = CreateServer("b", 4).Select(device => device with { StopsWhenIdle = stops });
        _pool.Devices = [.. CreateServer("a", 4), .. last];
        _pool.Submit("bob", trials: 5);
        _pool.End("bob/0");
        _pool.Wait(Turn);
        _pool.Wait(Turn);
        Assert.Equal(stops ? "a" : "b", _pool.Locate("bob/4"));
        Assert.All(_pool.Pauses, pause => Assert.Mentions(pause, "bob/4", "server a", "idle"));
        var servers = ServerUse.List(_pool.State, _pool.Devices, [("a", ""), ("b", ""), ("control", "")]);
        Assert.Equal([false, stops, false], servers.Select(server => server.IsIdle));
    }

    [Fact]
    public void A_trial_that_must_run_alone_gets_a_whole_server_until_it_is_cleared()
    {
        _pool.Submit("bob", trials: 2);
        var suspect = new DeviceRequest("bob/1", 1) { Owner = "bob", MustRunAlone = true };
        Assert.Null(_pool.Ask(suspect).Lease);
        _pool.Wait(Payoff);
        Assert.True(Assert.Single(_pool.State.Leases.Values).IsExclusive);
        _pool.Ask(suspect with { MustRunAlone = false });
        Assert.Equal("bob/0 bob/1", _pool.Running);
    }

    [Fact]
    public void A_range_leaves_a_whole_server_to_a_trial_that_must_run_alone()
    {
        _pool.Devices = [.. CreateServer("a", 2), .. CreateServer("b", 2)];
        _pool.Ask(new("t/0", 1) { Max = 4, Shards = 4 });
        _pool.Ask(new("t/1", 1) { MustRunAlone = true });
        Assert.Equal(("aa", "b"), (_pool.Locate("t/0"), _pool.Locate("t/1")));
    }

    [Fact]
    public void A_trial_that_has_lost_a_server_keeps_the_rest_until_another_can_use_it()
    {
        _pool.Devices = [.. CreateServer("a", 1), .. CreateServer("b", 1)];
        _pool.Submit("bob", workers: 2);
        _pool.Devices = [.. CreateServer("a", 1), .. CreateServer("b", 1, "other")];
        _pool.Wait(Turn);
        Assert.Equal("a", _pool.Locate("bob/0"));
        _pool.Devices = [.. CreateServer("a", 1), .. CreateServer("c", 1)];
        _pool.Submit("ann", priority: -1);
        Assert.Equal(("ac", 0), (_pool.Locate("bob/0"), _pool.Pauses.Count));
        _pool.Devices = CreateServer("a", 1);
        _pool.Wait(0);
        Assert.Equal("ann/0", _pool.Running);
    }

    [Fact]
    public void Of_two_trials_with_half_of_their_devices_the_later_one_yields()
    {
        _pool.Submit("bob", trials: 2, workers: 2);
        _pool.Devices = _pool.Devices[1..3];
        _pool.Wait(0);
        Assert.Equal(("bob/0", "aa"), (_pool.Running, _pool.Locate("bob/0")));
    }

    [Fact]
    public void Trials_beyond_the_limit_of_their_sweep_delay_nobody_and_start_no_servers()
    {
        _pool.Ask(new("t/0", 2) { MaxConcurrent = 1 });
        _pool.Ask(new("t/1", 2) { MaxConcurrent = 1 });
        _pool.Submit("bob", trials: 3, priority: -1);
        _pool.Submit("huge", workers: 8);
        Assert.Equal("bob/0 bob/1 t/0", _pool.Running);
        Assert.Mentions(_pool.Explain("t/1"), "max_concurrent", "1");
        Assert.Equal($"default={2 + 3 + 8}", _pool.CountDemand("default=8"));
    }

    /// <summary>The pool also checks its leases after each turn, and that it comes to rest.</summary>
    [Fact]
    public void Any_mix_of_trials_ends_although_servers_come_and_go()
    {
        var requests = Gen.Select(
            Gen.Int[1, 4],
            Gen.Int[0, 2],
            Gen.Int[1, 2],
            Gen.Int[0, 1],
            Gen.Int[0, 2],
            Gen.Int[0, 9],
            (min, more, threads, priority, owner, oddity) =>
                new DeviceRequest($"{owner}/", min, priority)
                {
                    Max = oddity == 0 ? min : min + more,
                    Shards = 6,
                    Threads = threads,
                    Owner = $"{owner}",
                    MaxConcurrent = 3,
                    MustRunAlone = oddity == 0,
                    Groups = new(oddity == 1 ? ["default"] : []),
                }
        );
        int[] pauses = [0, 1, Payoff, Turn];
        Device[] devices =
        [
            .. CreateServer("a", 4),
            .. CreateServer("b", 3),
            .. CreateServer("c", 2),
            .. CreateServer("d", 4, "other"),
            .. CreateGroup("e", 3),
        ];
        Gen.Select(requests, Gen.Int[0, 3].Select(index => pauses[index]), Gen.Int[0, 7])
            .Array[1, 16]
            .Sample(
                events =>
                {
                    var pool = new TestPool();
                    foreach (var (index, (request, seconds, absent)) in events.Index())
                    {
                        pool.Devices = Array.FindAll(devices, device => device.Silo[0] != 'a' + absent);
                        pool.Ask(request with { TrialId = request.TrialId + index });
                        pool.Wait(seconds);
                    }

                    pool.Devices = devices;
                    foreach (var (_, seconds, _) in events)
                    {
                        pool.Wait(seconds);
                        pool.End(
                            pool.State.Leases.Values.First(lease => lease.Devices.Count >= lease.Request.Min).TrialId
                        );
                    }
                },
                threads: 1
            );
    }

    private static Device[] CreateGpus(int count) =>
        [.. CreateServer("a", count).Select(device => device with { SiloCores = 0, StepHardwareClass = "gpu" })];

    /// <summary>Returns the number of workers of each of three new trials.</summary>
    private string SubmitLoops(int shards)
    {
        string[] trials = ["bob/0", "bob/1", "bob/2"];
        foreach (var trial in trials)
        {
            _pool.Ask(
                new(trial, Min: 1)
                {
                    Owner = "bob",
                    Shards = shards,
                    Runtime = TrialRuntime.Python,
                    WantsGpuForEachShard = true,
                }
            );
        }

        return string.Join(' ', trials.Select(trial => _pool.Locate(trial).Length));
    }
}
