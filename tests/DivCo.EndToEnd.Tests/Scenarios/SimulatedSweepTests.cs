using System.Security.Cryptography;
using System.Text;
using DivCo.Api.V1;
using DivCo.EndToEnd.Tests.Processes;
using Grpc.Core;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>
/// Complete sweeps on simulated devices. Grains, records and the API are real, and tests choose how long a trial takes. With
/// the setting <c>order: logical</c>, a sweep must make the same decisions on any number of devices, even if its server is
/// killed. The tests compare a hash of all decisions, which shows whether a decision was lost, repeated or changed.
/// </summary>
public sealed class SimulatedSweepTests
{
    /// <summary>With Redis, the test kills the server less often, because the name of a killed server stays reserved for half a minute.</summary>
    [Fact]
    [Trait("speed", "long")]
    public async Task A_sweep_decides_the_same_on_1_4_and_16_devices_and_through_kills_with_and_without_Redis()
    {
        var spec = Spec(trials: 100, atOnce: 8);
        var undisturbed = await Run("sim:1", spec, kills: 0);

        Assert.Equal(undisturbed, await Run("sim:16", spec, kills: 5));
        Assert.Equal(undisturbed, await Run("sim:4", spec, kills: 2, inRedis: true));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Watch_sends_many_trials_in_parts()
    {
        await using var scenario = new Scenario();
        var server = await scenario.Server("lab", options: ["--devices", "sim:16"]);
        var sweep = await scenario.Submit(Spec(trials: 101, atOnce: 16));
        await sweep.WaitForSuccess();

        var cancel = TestContext.Current.CancellationToken;
        var sweeps = new SweepService.SweepServiceClient(server.Calls);
        using var watch = sweeps.Watch(new() { Id = sweep.Id }, cancellationToken: cancel);
        var parts = await watch.ResponseStream.ReadAllAsync(cancel).ToListAsync(cancel);
        Assert.Equal([100, 1], parts.Select(part => part.Status.Trials.Count).Where(count => count > 0));
        Assert.Equal(State.Succeeded, parts[^1].Status.State);
        Assert.NotEmpty(parts[^1].Status.Best);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_sweep_decides_and_trains_the_same_on_1_and_2_real_devices_and_through_a_kill()
    {
        var spec = Specs
            .Tiny(steps: 6, workers: 1)
            .Replace("max_trials: 1, max_concurrent: 1", "max_trials: 4, max_concurrent: 2", StringComparison.Ordinal)
            .Replace("method: random", "method: tpe\n  order: logical", StringComparison.Ordinal);
        Assert.Equal(await Run("cpu:1", spec, kills: 0), await Run("cpu:2", spec, kills: 1));
    }

    /// <summary>
    /// Runs a sweep to its end and returns the hash of all its decisions. On the way, kills and restarts the only server several times.
    /// </summary>
    private static async Task<string> Run(string devices, string spec, int kills, bool inRedis = false)
    {
        if (inRedis)
        {
            Redis.SkipIfMissing();
        }

        await using var scenario = new Scenario();
        var redis = inRedis ? await Redis.Start(scenario) : null;
        string[] storage = redis is null ? [] : ["--redis", redis.Endpoints];
        string[] pace = devices.StartsWith("sim", StringComparison.Ordinal) ? ["--sim-step", "2ms"] : [];
        var server = await scenario.Server("lab", options: ["--devices", devices, .. pace, .. storage]);
        var sweep = await scenario.Submit(spec);
        var trialsAfterKills = new List<int>();
        for (var killed = 0; killed < kills; killed++)
        {
            var seen = (await sweep.WaitUntil("be there", _ => true)).Status.Counts.Succeeded;
            await sweep.WaitUntil("have come further", now =>
                now.Status.Counts.Succeeded > seen || now.Status.State == State.Succeeded
            );

            // A third crash without progress fails a trial (docs/operations.md), and that would change the search.
            var hitTwice = killed < 2 ? 0 : trialsAfterKills[^2];
            await sweep.WaitUntil("have finished the trials that two kills may have hit", now =>
                now.Status.Trials.Take(hitTwice).All(trial => trial.State == State.Succeeded)
            );
            await server.Kill();
            await server.Start();
            trialsAfterKills.Add((await sweep.WaitUntil("be back", _ => true)).Status.Trials.Count);
        }

        var ended = await sweep.WaitForSuccess();
        Assert.All(ended.Status.Trials, trial => Assert.Equal(State.Succeeded, trial.State));
        var decisions = ended.Status.Trials.Select(
            (trial, index) =>
                string.Join(
                    '|',
                    [
                        $"{index}",
                        trial.Id.Split('/')[1],
                        $"{trial.State}",
                        trial.SearchReason,
                        .. trial
                            .Parameters.OrderBy(one => one.Key, StringComparer.Ordinal)
                            .Select(one => $"{one.Key}={one.Value}"),
                        trial.Checkpoint.WeightsSha256,
                    ]
                )
        );
        return Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(string.Join('\n', decisions))));
    }

    private static string Spec(int trials, int atOnce) =>
        $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: logical}
            spec:
              seed: 7
              method: tpe
              order: logical
              goal: {diversity: maximize}
              parameters:
                lambda_contra: {distribution: log_uniform, min: 0.1, max: 10}
                tau: {distribution: uniform, min: 0.1, max: 1}
                radius: {distribution: log_uniform, min: 0.001, max: 1}
              limits: {max_trials: {{trials}}, max_concurrent: {{atOnce}} }
              trial:
                task: class_conditional
                diversity_loss: divco
                dataset: {name: modes}
                steps: 20
                report_every: 10
                checkpoint: {every: 10, keep_last: 1}
            """;
}
