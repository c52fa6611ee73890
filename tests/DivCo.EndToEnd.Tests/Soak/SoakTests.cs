using System.Diagnostics;
using DivCo.EndToEnd.Tests.Processes;
using DivCo.EndToEnd.Tests.Scenarios;

namespace DivCo.EndToEnd.Tests.Soak;

/// <summary>
/// Soak tests, which <c>tests/run --soak</c> starts. They repeat training runs with three processes until each
/// kind of failure has happened often enough. Results are kept, so a later test only adds what is still missing.
/// </summary>
public sealed class SoakTests
{
    private const string Id = "soak";
    private const int Processes = 3;

    /// <summary>
    /// Maximum number of kills in one training run, because <c>divco run</c> gives up on a server that dies five times in a minute.
    /// </summary>
    private const int MaxKills = 4;

    private static readonly TimeSpan _longerThanALease = TimeSpan.FromSeconds(12),
        _halfAnHour = TimeSpan.FromMinutes(30);

    /// <summary>Time after which a test starts no new training run. The next test continues from there.</summary>
    private static readonly TimeSpan _limit = TimeSpan.FromMinutes(
        int.TryParse(Environment.GetEnvironmentVariable("DIVCO_SOAK_MINUTES"), out var minutes) ? minutes : 600
    );

    [Fact(Explicit = true)]
    public Task Kills() => Repeat("kill -9", 20, async (scenario, number, left) =>
        {
            var run = new LocalRun(scenario, SoakRun.Baseline.Spec, Id, Processes);
            var soakRun = Begin("kill -9", number, scenario, run);
            while (
                soakRun.Count < Math.Min(left, MaxKills)
                && await soakRun.ChooseVictim(servers => Living(run, servers[soakRun.Draw.Next(servers.Count)]))
                    is { } victim
            )
            {
                await soakRun.Disturb(victim, () => Signals.Send(run.ProcessOf(victim)!.Value, Signal.Kill));
            }

            await soakRun.End(Hashes.From(await run.End()));
        });

    [Fact(Explicit = true)]
    public Task Coordinators() => Repeat("kill -9 of the coordinator's process", 5, async (scenario, number, left) =>
        {
            var run = new LocalRun(scenario, SoakRun.Baseline.Spec, Id, Processes);
            var soakRun = Begin("kill -9 of the coordinator's process", number, scenario, run);
            while (
                soakRun.Count < Math.Min(left, MaxKills)
                && await soakRun.ChooseVictim(servers =>
                    run.Placements.Coordinator is { } it && servers.Contains(it) ? Living(run, it) : null
                )
                    is { } victim
            )
            {
                await soakRun.Disturb(victim, () => Signals.Send(run.ProcessOf(victim)!.Value, Signal.Kill));
            }

            await soakRun.End(Hashes.From(await run.End()));
        });

    [Fact(Explicit = true)]
    public Task Pauses() => Repeat("SIGSTOP for 12 s", 5, async (scenario, number, left) =>
        {
            var run = new LocalRun(scenario, SoakRun.Baseline.Spec, Id, Processes);
            var soakRun = Begin("SIGSTOP for 12 s", number, scenario, run);
            while (
                soakRun.Count < left
                && await soakRun.ChooseVictim(servers => Living(run, servers[soakRun.Draw.Next(servers.Count)]))
                    is { } victim
            )
            {
                var process = run.ProcessOf(victim)!.Value;
                var rest = Task.CompletedTask;
                await soakRun.Disturb(victim, () =>
                {
                    Signals.Send(process, Signal.Stop);
                    rest = Task.Delay(_longerThanALease);
                });
                await rest;
                Signals.Send(process, Signal.Continue);

                // The paused server has lost its lease. It exits when it wakes, and divco run restarts it.
                await Deadline.Until(
                    $"{victim} to end",
                    () => run.HasEnded || run.ProcessOf(victim) != process,
                    instead: run.ToString
                );
            }

            await soakRun.End(Hashes.From(await run.End()));
        });

    [Fact(Explicit = true)]
    public Task Partitions()
    {
        Assert.SkipWhen(Network.FindSkipReason() is not null, Network.FindSkipReason() ?? "");
        return Repeat("partition", 5, async (scenario, number, left) =>
        {
            using var network = new Network();
            foreach (var name in new[] { "north", "south", "west" })
            {
                await scenario.Server(name, node: network.Node(name));
            }

            var sweep = await scenario.Submit(SoakRun.Baseline.Spec, "--id", Id);
            var soakRun = new SoakRun(
                "partition",
                number,
                new LossReports(scenario.Results, Id),
                scenario.FindPlacement(Id),
                () => null
            );
            while (
                soakRun.Count < left
                && await soakRun.ChooseVictim(servers => servers[soakRun.Draw.Next(servers.Count)]) is { } victim
            )
            {
                var server = scenario.Servers.Single(server => server.Name == victim);
                await soakRun.Disturb(victim, server.Node!.Isolate);
                server.Node.Rejoin();

                // While the network was split, the servers on one side were declared dead.
                // These servers learn of it now and exit, and the test restarts them.
                await Deadline.Until("somebody to end", () => scenario.Servers.Any(server => server.Process.HasExited));
                foreach (var ended in scenario.Servers.Where(server => server.Process.HasExited))
                {
                    await ended.Start();
                }
            }

            await soakRun.End(Hashes.From(await sweep.WaitForSuccess()));
        });
    }

    /// <summary>
    /// Trains for half an hour in total, in one or several test runs. Each test run ends
    /// by checking that the undisturbed server doesn't use more and more resources.
    /// </summary>
    [Fact(Explicit = true)]
    public async Task Endurance()
    {
        Redis.SkipIfMissing();
        var baseline = await SoakLedger.GetBaselineHashes(Soak.Endurance.Baseline);
        var started = Stopwatch.GetTimestamp();
        var number = SoakLedger.ReadSamples().Select(sample => sample.Story).DefaultIfEmpty(0).Max();
        await using var scenario = new Scenario();
        using var disk = SmallDisk.Mount(scenario.Results, megabytes: 48);
        var endurance = await Soak.Endurance.Begin(scenario, disk);
        List<EnduranceSample> life = [];
        while (
            SoakLedger.ReadSamples().Sum(sample => sample.Seconds) < _halfAnHour.TotalSeconds
            && Stopwatch.GetElapsedTime(started) < _limit
        )
        {
            life.Add(await endurance.RunSweep(++number, baseline));
            SoakLedger.Add(life[^1]);
            Assert.True(life[^1].HashEqual, $"{life[^1]}");
        }

        // In the first half, the server still fills its pools and caches. In the second half, it may use only slightly more.
        foreach (
            var (what, figure, mayGrow) in ((string, Func<EnduranceSample, long>, int)[])
                [
                    ("memory", it => it.Resident, 100),
                    ("shared memory", it => it.Shared, 16),
                    ("threads", it => it.Threads, 8),
                    ("open files", it => it.Files, 16),
                ]
        )
        {
            var before = life.Take((life.Count / 2) + 1).Max(figure);
            var after = life.Skip(life.Count / 2).Max(figure);
            Assert.True(
                after <= before + mayGrow,
                $"{what}: {before} in the first half, {after} in the second: {string.Join(' ', life.Select(figure))}"
            );
        }
    }

    private static SoakRun Begin(string kind, int number, Scenario scenario, LocalRun run) =>
        new(kind, number, new LossReports(scenario.Results, Id), run.Placements, () => run.LastWords);

    /// <summary>Returns the server if it's running. Null while it restarts.</summary>
    private static string? Living(LocalRun run, string server) => run.ProcessOf(server) is null ? null : server;

    private static async Task Repeat(string kind, int wanted, Func<Scenario, int, int, Task> runOnce)
    {
        await SoakLedger.GetBaselineHashes();
        var started = Stopwatch.GetTimestamp();
        var number = SoakLedger.Read().Where(one => one.Kind == kind).Select(one => one.Story).DefaultIfEmpty(0).Max();
        while (
            wanted - SoakLedger.Read().Count(one => one.Kind == kind) is > 0 and var left
            && Stopwatch.GetElapsedTime(started) < _limit
        )
        {
            await using var scenario = new Scenario();
            await runOnce(scenario, ++number, left);
        }
    }
}
