using System.Text.RegularExpressions;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests that the final weights don't depend on the number of workers and processes.</summary>
public sealed partial class OneHashTests(SharedServers shared) : IClassFixture<SharedServers>
{
    [Fact]
    [Trait("speed", "long")]
    [Trait("processes", "own")]
    public async Task One_and_two_workers_give_one_hash_for_every_task()
    {
        await using var scenario = new Scenario();
        await scenario.Server("north");
        await scenario.Server("south");
        string[] specs =
        [
            Specs.Tiny(),
            Specs.Translation("paired", "edges-to-fashion", steps: 3),
            Specs.Translation("unpaired", "sneakers-to-boots", steps: 2),
        ];
        foreach (var spec in specs)
        {
            var alone = await scenario.Submit(Resources().Replace(spec, "resources: {workers: 1}"));
            var together = await scenario.Submit(Resources().Replace(spec, "resources: {workers: 2}"));
            Assert.Equal(Hashes.From(await alone.WaitForSuccess()), Hashes.From(await together.WaitForSuccess()));
        }
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task One_worker_two_in_a_process_two_processes_twice_and_three_workers_give_one_hash()
    {
        await using var scenario = new Scenario();
        var spec = scenario.Write("tiny.yaml", Specs.Tiny());
        var alone = await Run(scenario, spec, workers: 1, processes: 1, devices: 1);
        var answer = alone.Json.GetProperty("status");
        var trial = answer.GetProperty("trials").EnumerateArray().Single();
        Assert.Equal("STATE_SUCCEEDED", trial.GetProperty("state").GetString());
        Assert.Equal(12, trial.GetProperty("steps").GetInt32());
        Assert.Equal(trial.GetProperty("id").GetString(), answer.GetProperty("best").GetString());
        Assert.Equal(
            [
                "diversity",
                "fit_gap",
                "image_distance",
                "image_distance_error",
                "loss_adv",
                "loss_contra",
                "loss_d",
                "loss_g",
                "realism_gap",
                "sample_variance",
                "samples_per_s",
            ],
            trial.GetProperty("metrics").EnumerateObject().Select(metric => metric.Name).Order()
        );

        var expected = Hashes.From(alone);
        Assert.Equal(expected, Hashes.From(await Run(scenario, spec, workers: 2, processes: 1, devices: 2)));
        Assert.Equal(expected, Hashes.From(await Run(scenario, spec, workers: 2, processes: 2, devices: 1)));
        Assert.Equal(expected, Hashes.From(await Run(scenario, spec, workers: 2, processes: 2, devices: 1)));
        Assert.Equal(expected, Hashes.From(await Run(scenario, spec, workers: 3, processes: 2, devices: 2)));
    }

    [Theory]
    [InlineData("{data: 8}", "batch")]
    [InlineData("{data: 4, negatives: 2}\n    contrast_every: 1", "instance")]
    [Trait("speed", "long")]
    public async Task One_two_three_five_and_eight_workers_give_one_hash(string shards, string norm)
    {
        // With three workers, some have an odd number of shards. Each server has
        // two devices, so five workers need three servers, and eight need four.
        await using var scenario = await shared.Join(servers: 4);
        var hashes = new List<Hashes>();
        foreach (var workers in new[] { 1, 2, 3, 5, 8 })
        {
            var sweep = await scenario.Submit(
                Specs
                    .Tiny(steps: 4, workers: workers)
                    .Replace("{data: 4}", shards)
                    .Replace("{width: 4,", $"{{norm: {norm}, width: 4,")
            );
            hashes.Add(Hashes.From(await sweep.WaitForSuccess()));
        }

        Assert.Single(hashes.Distinct());
    }

    private static Task<CommandResult> Run(Scenario scenario, string spec, int workers, int processes, int devices) =>
        scenario.Run(
            "run",
            spec,
            "--set",
            $"resources.workers={workers}",
            "--processes",
            $"{processes}",
            "--devices",
            $"cpu:{devices}",
            "--results",
            scenario.Results,
            "--output",
            "json"
        );

    [GeneratedRegex("resources: .*")]
    private static partial Regex Resources();
}
