using DivCo.Api.V1;
using DivCo.EndToEnd.Tests.Processes;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Records of sweeps, which belong to the results folder and not to a server.</summary>
public sealed class RecordsTests
{
    private static readonly string _spec = Specs.Tiny(steps: 2, workers: 1, every: 2);

    /// <summary>Here, the home folder isn't writable, as in a container without a user. The server must not need it for records or keys.</summary>
    [Fact]
    [Trait("speed", "long")]
    public async Task A_server_and_a_run_in_one_folder_know_the_same_sweeps()
    {
        await using var scenario = new Scenario { ServersFindRecords = true };
        scenario.Environment["HOME"] = "/proc";
        scenario.Environment["XDG_DATA_HOME"] = "";
        await scenario.Server("north", devices: 0);
        await scenario.Submit(_spec, "--id", "waiting");

        Assert.NotEqual(0, (await scenario.Run(Run(scenario, "waiting"))).ExitCode);
        (await scenario.Run(Run(scenario, "mine"))).MustSucceed();
        var listed = await scenario.Run("list");
        Assert.Contains("waiting", listed.Output, StringComparison.Ordinal);
        Assert.Contains("mine", listed.Output, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Deleting_without_a_server_removes_only_the_named_sweep()
    {
        await using var scenario = new Scenario { ServersFindRecords = true };
        var server = await scenario.Server("north");
        await (await scenario.Submit(_spec, "--id", "other")).WaitForSuccess();
        await server.Stop();
        (await scenario.Run(Run(scenario, "original"))).MustSucceed();
        var original = Path.Combine(scenario.Results, "original");
        var copy = Path.Combine(scenario.Results, "original-backup");
        Assert.Equal(0, await scenario.Start("cp", "cp", ["-r", original, copy]).WaitForExit());

        (await Delete("original-backup")).MustSucceed();
        Assert.False(Directory.Exists(copy));
        Assert.True(File.Exists(Path.Combine(original, "spec.yaml")));

        (await Delete("other")).MustSucceed();
        Assert.False(Directory.Exists(Path.Combine(scenario.Results, "other")));
        await server.Start();
        var listed = await scenario.Run("list");
        Assert.Contains("original", listed.Output, StringComparison.Ordinal);
        Assert.DoesNotContain("other", listed.Output, StringComparison.Ordinal);

        Task<CommandResult> Delete(string id) => scenario.Run("delete", id, "--yes", "--results", scenario.Results);
    }

    /// <summary>
    /// Simulates a second machine with its own boot ID, host name and loopback
    /// interface. Both machines use the same folder, as on a network file system.
    /// </summary>
    [Fact]
    [Trait("speed", "long")]
    public async Task A_second_machine_is_refused_and_the_first_goes_on()
    {
        Assert.SkipWhen(Network.FindSkipReason() is not null, $"{Network.FindSkipReason()}");
        await using var scenario = new Scenario { ServersFindRecords = true };
        var first = await scenario.Server("north", devices: 0);
        var sweep = await scenario.Submit(_spec, "--id", "waiting");
        var boot = scenario.Write("boot_id", "11111111-2222-4333-8444-555555555555\n");
        var second = scenario.Start(
            "second",
            "unshare",
            [
                "--mount",
                "--uts",
                "--net",
                "sh",
                "-c",
                """mount --bind "$0" /proc/sys/kernel/random/boot_id && hostname elsewhere && ip link set lo up && exec "$@" """,
                boot,
                Installation.Divco,
                .. Installation.Serve,
                "--name",
                "south",
                "--devices",
                "cpu:0",
                "--results",
                scenario.Results,
            ]
        );

        Assert.Equal(2, await second.WaitForExit(Deadline.Training));
        Assert.Mentions(second.Errors.Text, "north", $"{Environment.MachineName}", "records");
        Assert.False(first.Process.HasExited);
        Assert.Equal(State.Running, (await sweep.TryGet())!.Status.State);
    }

    private static string[] Run(Scenario scenario, string id) =>
        ["run", scenario.Write("run.yaml", _spec), "--id", id, "--devices", "cpu:1", "--results", scenario.Results];
}
