using DivCo.EndToEnd.Tests.Processes;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests of servers whose machine has a firewall or a wrong clock.</summary>
public sealed class BadMachineTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task A_blocked_port_stalls_the_trial_by_name_until_a_cordon_moves_it()
    {
        Assert.SkipWhen(Network.FindSkipReason() is not null, $"{Network.FindSkipReason()}");
        using var network = new Network();
        await using var scenario = new Scenario();
        scenario.Environment["DIVCO_SERVER_METRICS"] = "true";
        scenario.Environment["DIVCO_SERVER_STALL_MINUTES"] = "1";
        var north = await scenario.Server("north", node: network.Node("north"));
        var south = await scenario.Server("south", node: network.Node("south"));
        north.Node!.Drop(south.Node!.Address, south.Exchange!.Port);

        var sweep = await scenario.Submit(Specs.Tiny());
        await sweep.WaitUntil("name the blocked address", it =>
            it.Status.Trials is [var trial]
            && trial.Waiting.Contains(south.Exchange.Authority, StringComparison.Ordinal)
        );
        var metrics = "";
        foreach (var server in scenario.Servers)
        {
            var curl = scenario.Start("curl", "curl", ["-s", "--noproxy", "*", $"{server.Admin}metrics"], server.Node);
            await curl.WaitForExit();
            metrics += curl.Output.Text;
        }

        Assert.Matches(@"\ndivco_trial_stalled\S* 1\b", metrics);

        await scenario.Server("west", node: network.Node("west"));
        (await scenario.Run("cordon", "south")).MustSucceed();
        await sweep.WaitForSuccess();
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_server_whose_clock_is_behind_its_last_start_names_the_clock()
    {
        const string Library = "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1";
        Assert.SkipUnless(File.Exists(Library), $"{Library} is not installed (Debian: libfaketime)");
        Redis.SkipIfMissing();
        await using var scenario = new Scenario();
        var redis = await Redis.Start(scenario);
        string[] options = ["--redis", redis.Endpoints, "--devices", "sim:1"];
        await scenario.Server("north", options: options);
        var south = await scenario.Server("south", options: [.. options, "--silo-port", $"{FreePorts.Take()}"]);
        await south.Stop();

        scenario.ServerLauncher =
        [
            "env",
            $"LD_PRELOAD={Library}",
            "FAKETIME=-3600",
            "FAKETIME_DONT_FAKE_MONOTONIC=1",
            "FAKETIME_FORCE_MONOTONIC_FIX=0",
        ];
        south.Begin();
        Assert.NotEqual(0, await south.Process.WaitForExit());
        Assert.Mentions(south.Process.Errors.Text, "south", "clock");
    }
}
