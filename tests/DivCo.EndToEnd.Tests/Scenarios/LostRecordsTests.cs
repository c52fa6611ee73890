using System.Security.Cryptography;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests of results folders without the cluster's records, for example after a reinstallation or in another cluster.</summary>
public sealed class LostRecordsTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task Finished_work_stays_and_is_reused_by_a_cluster_without_its_records()
    {
        await using var scenario = new Scenario();
        var first = await scenario.Server("first", devices: 2);
        var finished = await scenario.Submit(Specs.Tiny(), "--id", "first");
        var hashes = Hashes.From(await finished.WaitForSuccess());
        var checkpoints = (await finished.ListCheckpoints()).Select(checkpoint => checkpoint.Name).ToList();
        await first.Stop();
        Directory.Delete(scenario.Data, recursive: true);
        var files = Files(scenario);

        await scenario.Server("second", devices: 0);
        Assert.Contains("first", (await scenario.Run("list")).Output, StringComparison.Ordinal);
        Assert.Equal(hashes, Hashes.From(await finished.WaitForSuccess()));

        // Another spec with the same ID is refused and changes nothing.
        var refused = await scenario.Run(
            "submit",
            scenario.Write("other.yaml", Specs.Tiny(steps: 16)),
            "--id",
            "first"
        );
        Assert.NotEqual(0, refused.ExitCode);
        Assert.Mentions(refused.Errors, "steps", "16", "12", "another id");
        Assert.Equal(files, Files(scenario));

        // If the same spec is submitted again, the sweep takes its trials from the folder, and needs no device for that.
        var sweep = await scenario.Submit(Specs.Tiny(), "--id", "first", "--resume");
        Assert.Equal(checkpoints, (await sweep.ListCheckpoints()).Select(checkpoint => checkpoint.Name));
        var again = await sweep.WaitForSuccess();
        Assert.Equal(hashes, Hashes.From(again));
        Assert.Equal(12, again.Status.Trials.Single().Step);
        Assert.Equal(files, Files(scenario));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_trial_continues_from_a_checkpoint_whose_record_was_lost()
    {
        await using var scenario = new Scenario();
        var first = await scenario.Server("first", devices: 2);
        var sweep = await scenario.Submit(BaselineRun.Short.Spec, "--id", "first");
        await sweep.WaitForCheckpoint(20);
        await first.Kill();
        Directory.Delete(scenario.Data, recursive: true);

        await scenario.Server("second", devices: 2);
        sweep = await scenario.Submit(BaselineRun.Short.Spec, "--id", "first");
        Assert.Equal(await BaselineRun.Short.Hashes(), Hashes.From(await sweep.WaitForSuccess()));
        Assert.Equal(Enumerable.Range(1, 30).Select(i => 2 * i), new LossReports(scenario.Results, "first").Steps);
        Assert.All(await sweep.ListCheckpoints(), checkpoint => Assert.True(checkpoint.Epoch > 1, $"{checkpoint}"));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_second_cluster_changes_a_sweep_only_after_the_one_that_trains_it_is_gone()
    {
        await using var scenario = new Scenario { ServersFindRecords = true };
        var first = await scenario.Server(
            "first",
            options: ["--records", "first", "--devices", "sim:2", "--sim-step", "600s"]
        );
        var second = await scenario.Server("second", options: ["--records", "second", "--devices", "sim:2"]);
        var sweep = await scenario.Submit(Specs.Tiny(), "--id", "going");
        var file = scenario.Write("going.yaml", Specs.Tiny());
        string[][] commands =
        [
            ["resume", "going"],
            ["delete", "going", "--yes"],
            ["submit", file, "--id", "going"],
        ];
        foreach (var command in commands)
        {
            var refused = await scenario.Run([.. command, "--server", $"{second.Address}"]);
            Assert.NotEqual(0, refused.ExitCode);
            Assert.Mentions(refused.Errors, "going", scenario.Results);
        }

        await first.Kill();
        await sweep.Resume();
        await sweep.WaitForSuccess();
    }

    /// <summary>Returns the SHA-256 hashes of spec.yaml and of all files of the trials except logs, by path.</summary>
    private static Dictionary<string, string> Files(Scenario scenario) =>
        Directory
            .EnumerateFiles(Path.Combine(scenario.Results, "first"), "*", SearchOption.AllDirectories)
            .Where(file =>
                file.EndsWith("/spec.yaml", StringComparison.Ordinal)
                || (
                    file.Contains("/trials/", StringComparison.Ordinal)
                    && !file.Contains("/logs/", StringComparison.Ordinal)
                )
            )
            .Order(StringComparer.Ordinal)
            .ToDictionary(
                file => Path.GetRelativePath(scenario.Results, file),
                file => Convert.ToHexStringLower(SHA256.HashData(File.ReadAllBytes(file)))
            );
}
