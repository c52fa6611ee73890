using System.Net;
using DivCo.Api.V1;
using DivCo.EndToEnd.Tests.Processes;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>
/// Tests of a cluster whose Redis server restarts without its records, or with the records of another cluster. The devices are simulated.
/// </summary>
public sealed class LostRedisTests
{
    private const string Lost = "are lost";

    [Fact]
    [Trait("speed", "long")]
    public async Task The_loss_is_reported_and_a_restart_brings_all_sweeps_back()
    {
        Redis.SkipIfMissing();
        await using var scenario = new Scenario();
        scenario.Environment["DIVCO_SERVER_METRICS"] = "true";
        var redis = await Redis.Start(scenario);
        string[] storage = Storage(redis);
        var server = await scenario.Server("lab", options: storage);
        var done = await scenario.Submit(Spec(trials: 3, steps: 40), "--id", "done");
        var before = await done.WaitForSuccess();
        var going = await scenario.Submit(Spec(trials: 1, steps: 100_000), "--id", "going");
        await going.WaitForCheckpoint(20);
        var deleted = await scenario.Submit(Spec(trials: 1, steps: 20), "--id", "deleted");
        await deleted.WaitUntil("be queued", _ => true);
        await deleted.Stop();
        (await scenario.Run("delete", "deleted", "--yes")).MustSucceed();

        // The running server notices the loss. The trial continues to train and keeps its checkpoints.
        await redis.RestartEmpty();
        await Reports(scenario, server, "list");
        using var http = new HttpClient();
        var ready = await http.GetAsync(new Uri(server.Admin, "health/ready"), TestContext.Current.CancellationToken);
        Assert.Equal(HttpStatusCode.ServiceUnavailable, ready.StatusCode);
        Assert.Contains(
            Lost,
            await ready.Content.ReadAsStringAsync(TestContext.Current.CancellationToken),
            StringComparison.Ordinal
        );
        var newest = LastCheckpoint(scenario, "going");
        await Deadline.Until("the trial to train on", () => LastCheckpoint(scenario, "going").Step > newest.Step + 20);

        var metrics = await http.GetStringAsync(
            new Uri(server.Admin, "metrics"),
            TestContext.Current.CancellationToken
        );
        Assert.Matches(@"\ndivco_records_lost\S* 1\b", metrics);

        await server.Stop();
        var last = LastCheckpoint(scenario, "going");
        await server.Start();
        var listed = await scenario.Run("list");
        Assert.Contains("done", listed.Output, StringComparison.Ordinal);
        Assert.DoesNotContain("deleted", listed.Output, StringComparison.Ordinal);
        var after = (await done.TryGet())!;
        Assert.Equal(WithoutRevisions(before), WithoutRevisions(after));

        await going.WaitForEnd(State.Stopped);
        await going.Resume();
        var resumed = await going.WaitForCheckpoint(last.Step + 20);
        Assert.True(resumed.Status.TimeSpent.IsPartial, $"{resumed}");
        Assert.True(resumed.Status.Trials[0].Checkpoint.Epoch > last.Epoch, $"{resumed}");
        Assert.Contains(
            $"step-{last.Step:D6}-e{last.Epoch}",
            resumed.Status.Trials[0].Reason,
            StringComparison.Ordinal
        );
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task When_the_right_records_come_back_everything_continues()
    {
        Redis.SkipIfMissing();
        await using var scenario = new Scenario();
        var redis = await Redis.Start(scenario);
        var north = await scenario.Server("north", options: Storage(redis));
        await scenario.Server("south", options: Storage(redis));
        var gate = await scenario.Server("gate", options: ["--role", "gateway", .. Storage(redis)]);
        var sweep = await scenario.Submit(Spec(trials: 4, steps: 600), "--id", "going");
        await sweep.WaitForCheckpoint(20);
        await redis.RestartEmpty();
        await Reports(scenario, north, "list");
        await Reports(scenario, gate, "list");

        // Load balancers must still reach the gateway.
        using var http = new HttpClient();
        var ready = await http.GetAsync(new Uri(gate.Admin, "health/ready"), TestContext.Current.CancellationToken);
        Assert.Equal(HttpStatusCode.OK, ready.StatusCode);
        await redis.RestoreBackup();
        await Deadline.Until("the server to notice that the records are back", async () =>
            await scenario.Run("list") is { ExitCode: 0 } answer ? answer : null
        );
        var ended = await sweep.WaitForSuccess();
        Assert.Equal(4, ended.Status.Counts.Succeeded);
        Assert.All(ended.Status.Trials, trial => Assert.Equal(600, trial.Checkpoint.Step));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task If_one_silo_starts_after_the_loss_the_other_servers_restart_by_themselves()
    {
        Redis.SkipIfMissing();
        await using var scenario = new Scenario();
        var redis = await Redis.Start(scenario);

        // The gateway comes first, and waits for a silo.
        using var gate = new Server(scenario, "gate", devices: 0, node: null, ["--role", "gateway", .. Storage(redis)]);
        gate.Begin();
        await gate.Process.WaitForLine("silo");
        var server = await scenario.Server("lab", options: Storage(redis));
        await gate.IsReady();
        var sweep = await scenario.Submit(Spec(trials: 1, steps: 100_000), "--id", "going");
        await sweep.WaitForCheckpoint(20);
        await redis.RestartEmpty();
        await Reports(scenario, gate, "list");
        await scenario.Server("new", options: Storage(redis));
        Assert.Equal((75, 75), (await server.Process.WaitForExit(), await gate.Process.WaitForExit()));
        await sweep.WaitForEnd(State.Stopped);
        var last = LastCheckpoint(scenario, "going");
        await sweep.Resume();
        await sweep.WaitForCheckpoint(last.Step + 20);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_server_with_a_wrong_address_joins_nobody_and_writes_nothing()
    {
        Redis.SkipIfMissing();
        await using var scenario = new Scenario();
        var right = await Redis.Start(scenario);
        var wrong = await Redis.Start(scenario, "--appenddirname", "other");
        var server = await scenario.Server("lab", options: Storage(right));
        var sweep = await scenario.Submit(Spec(trials: 1, steps: 20), "--id", "done");
        await sweep.WaitForSuccess();
        await server.Stop();

        using var misled = new Server(scenario, "lab", devices: 1, node: null, Storage(wrong));
        misled.Begin();
        Assert.Equal(2, await misled.Process.WaitForExit());
        Assert.Mentions(misled.Process.Errors.Text, wrong.Endpoints, right.Endpoints);
        Assert.Equal("0", await wrong.Execute("DBSIZE"));

        await server.Start();
        await sweep.WaitForSuccess();
    }

    private static string[] Storage(Redis redis) =>
        ["--redis", redis.Endpoints, "--devices", "sim:1", "--sim-step", "10ms"];

    /// <summary>Waits until a command says that the records are lost.</summary>
    private static Task<CommandResult> Reports(Scenario scenario, Server server, params string[] command) =>
        Deadline.Until($"'{string.Join(' ', command)}' to report the loss", async () =>
        {
            var answer = await scenario.Run([.. command, "--server", $"{server.Address}"]);
            var isReported =
                answer.ExitCode != 0
                && answer.Errors.Contains(Lost, StringComparison.Ordinal)
                && answer.Errors.Contains("divco resume", StringComparison.Ordinal);
            return isReported ? answer : null;
        });

    /// <summary>Returns the newest checkpoint on disk of a sweep's first trial.</summary>
    private static (int Step, int Epoch) LastCheckpoint(Scenario scenario, string sweep) =>
        Directory
            .GetDirectories(Path.Combine(scenario.Results, "_simulated", sweep, "trials", "0", "checkpoints"), "step-*")
            .Select(folder => Path.GetFileName(folder).Split('-'))
            .Select(name => (Step: int.Parse(name[1], null), Epoch: int.Parse(name[2][1..], null)))
            .Max();

    private static Sweep WithoutRevisions(Sweep sweep)
    {
        var copy = sweep.Clone();
        copy.Status.Revision = 0;
        foreach (var trial in copy.Status.Trials)
        {
            trial.Revision = 0;
        }

        return copy;
    }

    private static string Spec(int trials, int steps) =>
        $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: lost}
            spec:
              seed: 7
              method: random
              goal: {diversity: maximize}
              parameters:
                lambda_contra: {distribution: log_uniform, min: 0.1, max: 10}
              limits: {max_trials: {{trials}}, max_concurrent: 2}
              trial:
                task: class_conditional
                diversity_loss: divco
                dataset: {name: modes}
                steps: {{steps}}
                report_every: 10
                checkpoint: {every: 10, keep_last: 2}
            """;
}
