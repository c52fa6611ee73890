using System.Security.Cryptography;
using DivCo.EndToEnd.Tests.Processes;
using DivCo.Protocol.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>
/// Tests that this release can continue with the records and results of earlier releases,
/// even in another folder. The script Records/record creates the archives with these files.
/// </summary>
public sealed class UpgradeTests
{
    /// <summary>Names of the sweeps in the archive. Each sweep exists three times, with the suffixes -finished, -stopped and -interrupted.</summary>
    private static readonly string[] _sweeps =
    [
        "serve-conditional",
        "serve-paired",
        "serve-unpaired",
        "run-conditional",
    ];

    [Fact]
    public async Task Trials_of_the_first_release_are_kept_and_unfinished_ones_wait_for_a_decision()
    {
        await using var scenario = new Scenario();
        await Unpack(scenario, "0.1.0");
        await scenario.Server("vm");

        // This sweep was interrupted during training, and this release computes slightly different
        // bits. So a user must decide whether the sweep continues anyway or starts again.
        var waits = await Waits(scenario.Sweep("interrupted"));
        Assert.True(waits.Status.Trials.Single().Checkpoint.Step >= 100, $"{waits}");
        var ended = (await scenario.Sweep("ended").TryGet())!;
        Assert.Equal(State.Succeeded, ended.Status.State);
        Assert.All(ended.Status.Trials, trial => Assert.Equal(4, trial.Checkpoint.Step));
        (await scenario.Run("checkpoints", "download", "ended/1", "--to", "copy")).MustSucceed();

        // Submitting the same file again still gives the same sweep, although defaults have changed since.
        (
            await scenario.Run("submit", Path.Combine(scenario.Results, "ended", "spec.yaml"), "--id", "ended")
        ).MustSucceed();

        // The earlier release stopped this sweep at step 162. Now it must continue from there.
        var stopped = scenario.Sweep("stopped");
        (await scenario.Run("resume", "stopped", "--inexact")).MustSucceed();
        var goes = await stopped.WaitForCheckpoint(200);
        Assert.Contains(
            "step-000162",
            string.Join(
                ' ',
                File.ReadLines(Path.Combine(scenario.Results, "stopped", "trials", "0", "logs", "vm.jsonl"))
            )
        );
        Assert.Equal(1500, goes.Status.Trials.Single().Steps);
    }

    /// <summary>
    /// Release 0.3.1 kept records in two places: the user's home for 'divco serve', and the results folder for
    /// 'divco run'. Its unfinished sweeps wait for a decision, because this release computes different bits.
    /// </summary>
    [Fact]
    public async Task Sweeps_of_0_3_1_from_both_of_its_places_are_listed_and_can_be_continued()
    {
        await using var scenario = await After031();
        string[] places =
        [
            Path.Combine(scenario.Folder, "home", ".local", "share", "divco"),
            Path.Combine(scenario.Results, ".divco", "data"),
        ];
        var originals = places.Select(Files).ToList();
        var before = _sweeps.ToDictionary(name => name, name => Figures(scenario.Results, $"{name}-finished"));
        await scenario.Server("north", devices: 2);

        var listed = await scenario.Run("list");
        listed.MustSucceed();
        foreach (var name in _sweeps)
        {
            Assert.Contains($"{name}-finished", listed.Output, StringComparison.Ordinal);
            var finished = await scenario.Sweep($"{name}-finished").WaitForSuccess();
            Assert.Equal(before[name], finished.Status.Trials.Single().Metrics);
            Assert.Null(finished.Status.TimeSpent); // unknown, not zero
            await scenario.Sweep($"{name}-stopped").WaitForEnd(State.Stopped);
            await Waits(scenario.Sweep($"{name}-interrupted"));
        }

        (await scenario.Run("resume", "serve-paired-interrupted", "--inexact")).MustSucceed();
        var continued = await scenario.Sweep("serve-paired-interrupted").WaitForSuccess();
        Assert.True(
            continued.Status.TimeSpent is { IsPartial: true, DeviceSeconds: > 0 },
            $"{continued.Status.TimeSpent}"
        );
        Assert.Equal(originals, places.Select(Files));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task All_that_0_3_1_left_unfinished_goes_on_when_told()
    {
        await using var scenario = await After031();
        await scenario.Server("north", devices: 2);
        var unfinished = _sweeps.SelectMany(name => new[] { $"{name}-stopped", $"{name}-interrupted" }).ToList();
        foreach (var id in unfinished)
        {
            (await scenario.Run("resume", id, "--inexact")).MustSucceed();
        }

        foreach (var id in unfinished)
        {
            await scenario.Sweep(id).WaitForSuccess();
        }
    }

    [Theory]
    [InlineData("paired")]
    [InlineData("unpaired")]
    [Trait("speed", "long")]
    public async Task What_a_run_of_0_3_1_left_goes_on_with_the_same_command(string task)
    {
        await using var scenario = new Scenario();
        await Unpack(scenario, "0.3.1");
        var results = $"{scenario.Results}-{task}";
        (
            await scenario.Run([
                "run",
                $"{task}.yaml",
                "--id",
                $"run-{task}-interrupted",
                "--results",
                results,
                "--devices",
                "cpu:1",
                "--inexact",
            ])
        ).MustSucceed();
        Assert.Equal(State.Succeeded, Read(results, $"run-{task}-finished").Status.State);
        Assert.Equal(State.Succeeded, Read(results, $"run-{task}-interrupted").Status.State);
    }

    /// <summary>Creates a scenario with the files of release 0.3.1, in which servers find the records automatically.</summary>
    private static async Task<Scenario> After031()
    {
        var scenario = new Scenario { ServersFindRecords = true };
        await Unpack(scenario, "0.3.1");
        scenario.Environment["HOME"] = Path.Combine(scenario.Folder, "home");
        scenario.Environment["XDG_DATA_HOME"] = "";
        return scenario;
    }

    private static async Task Unpack(Scenario scenario, string release)
    {
        var archive = Path.Combine(
            Installation.Repository,
            "tests",
            "DivCo.EndToEnd.Tests",
            "Records",
            $"{release}.tar.xz"
        );
        Assert.Equal(0, await scenario.Start("tar", "tar", ["-xJf", archive, "-C", scenario.Folder]).WaitForExit());
    }

    /// <summary>Returns the names and SHA-256 hashes of all files below a folder, except keys.</summary>
    private static string Files(string folder) =>
        string.Join(
            '\n',
            Directory
                .EnumerateFiles(folder, "*", SearchOption.AllDirectories)
                .Where(file => !file.Contains("/keys/", StringComparison.Ordinal))
                .Order(StringComparer.Ordinal)
                .Select(file => $"{file} {Convert.ToHexStringLower(SHA256.HashData(File.ReadAllBytes(file)))}")
        );

    /// <summary>Waits until a sweep says that a user must decide how it continues.</summary>
    private static Task<Sweep> Waits(SweepDriver driver) =>
        driver.WaitUntil("say for what it waits", sweep =>
            sweep.Status.Trials.Any(trial => trial.Waiting.Contains("--inexact", StringComparison.Ordinal))
        );

    private static Google.Protobuf.Collections.MapField<string, double> Figures(string results, string id) =>
        Read(results, id).Status.Trials.Single().Metrics;

    private static Sweep Read(string results, string id) =>
        Google.Protobuf.JsonParser.Default.Parse<Sweep>(File.ReadAllText(Path.Combine(results, id, "sweep.json")));
}
