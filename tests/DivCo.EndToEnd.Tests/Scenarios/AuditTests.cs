using DivCo.Protocol.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>
/// A device that computes a wrong bit. The audit finds the device, the cluster
/// quarantines it, and the final weights equal those of an undisturbed run.
/// </summary>
public sealed class AuditTests
{
    private const string Fault = "DIVCO_FAULT_FLIP";

    /// <summary>
    /// With a rate of 0.01, the audit checks only a few results, and seed 42 decides which ones. It
    /// checks shard 3 of update 39 (the generator's update in step 20), which the third device computes.
    /// It also checks the first part of the gradient sum in update 26, which the first device computes.
    /// </summary>
    [Theory]
    [InlineData("1.0", "north/cpu1", "update=7,shard=2", "Audit of update 7, shard 2")]
    [InlineData(
        "1.0",
        "north/cpu0",
        "update=26,bucket=2,element=0",
        "Audit of update 26, the sum of gradient bucket 0, elements 0 to"
    )]
    [InlineData("0.01", "south/cpu0", "update=39,shard=3", "Audit of update 39, shard 3")]
    [Trait("speed", "long")]
    public async Task A_flipped_bit_is_found_its_device_goes_into_quarantine_and_no_bit_of_the_weights_changes(
        string rate,
        string device,
        string flip,
        string evidence
    )
    {
        await using var scenario = new Scenario();
        await Start(scenario, $"device={device},{flip}");
        var sweep = await scenario.Submit(Spec("{workers: 3, elastic: {min: 1, max: 3}", rate), "--id", "flipped");
        var ended = await sweep.WaitForSuccess();

        Assert.Equal(await BaselineRun.Short.Hashes(), Hashes.From(ended));
        Assert.True(ended.Status.Trials.Single().Epoch > 1, "The quorum kept the faulty device.");
        var quarantine = Assert.Single(await Quarantined(scenario));
        Assert.Equal((device, "flipped/0"), (quarantine.Id, quarantine.Quarantine.TrialId));
        Assert.StartsWith($"{evidence}", quarantine.Quarantine.Evidence);
        Assert.Contains($"{device} is outvoted, 2 to 1. Votes: ", quarantine.Quarantine.Evidence);
        Assert.Contains($"{device} quarantined since", (await scenario.Run("devices")).Output);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_trial_that_is_left_with_too_few_devices_waits_until_a_person_clears_the_device()
    {
        await using var scenario = new Scenario();
        await Start(scenario, "device=south/cpu0,update=9,shard=3");
        var sweep = await scenario.Submit(Spec("{workers: 3", "1.0"), "--id", "waits");
        var waiting = await sweep.WaitUntil("wait for a device", it =>
            it.Status.Trials is [{ } trial]
            && trial.Reason.Contains("2 can take part, at least 3 are needed", StringComparison.Ordinal)
        );
        Assert.Contains("south/cpu0 is outvoted", waiting.Status.Trials.Single().Reason);
        Assert.Equal(3, (await scenario.Run("devices", "clear", "north/cpu0")).ExitCode);

        // The device must stay in quarantine after a restart, because the cluster can't know whether the restart has repaired it.
        scenario.Environment.Remove(Fault);
        var south = scenario.Servers.Single(server => server.Name == "south");
        await south.Kill();
        await south.Start();
        Assert.Equal("south/cpu0", Assert.Single(await Quarantined(scenario)).Id);
        (await scenario.Run("devices", "clear", "south/cpu0")).MustSucceed();
        Assert.Empty(await Quarantined(scenario));
        Assert.Equal(await BaselineRun.Short.Hashes(), Hashes.From(await sweep.WaitForSuccess()));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Without_a_majority_the_trial_fails_and_says_so()
    {
        await using var scenario = new Scenario();
        await Start(scenario, "device=north/cpu1,update=7,shard=3,times=2");
        var sweep = await scenario.Submit(Spec("{workers: 2", "1.0"), "--id", "undecided");
        var trial = (await sweep.WaitForEnd(State.Failed)).Status.Trials.Single();
        Assert.Contains(
            "north/cpu1 and north/cpu0 each repeat their own result; only a third worker could decide",
            trial.Reason
        );
        Assert.Empty(await Quarantined(scenario));
    }

    private static async Task Start(Scenario scenario, string fault)
    {
        scenario.Environment[Fault] = fault;
        await scenario.Server("north", devices: 2);
        await scenario.Server("south");
    }

    private static string Spec(string resources, string rate) =>
        BaselineRun.Short.Spec.Replace("{workers: 2}", $"{resources}, audit: {rate}}}", StringComparison.Ordinal);

    private static async Task<List<Device>> Quarantined(Scenario scenario)
    {
        var devices = await new ClusterService.ClusterServiceClient(scenario.Servers[0].Channel).ListDevicesAsync(
            new ListDevicesRequest(),
            cancellationToken: TestContext.Current.CancellationToken
        );
        return [.. devices.Devices.Where(device => device.Quarantine is not null)];
    }
}
