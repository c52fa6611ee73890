using DivCo.Cluster.Options;

namespace DivCo.Cluster.Tests.Options;

public sealed class SimulationTests
{
    [Fact]
    public void A_simulated_cluster_has_records_and_results_of_its_own()
    {
        using var folder = new TemporaryFolder();
        var (real, _) = Resolve(folder, "cpu:1");
        var (simulated, _) = Resolve(folder, "sim:3", ("sim_step", "2.5s"));

        Assert.Null(real!.Simulation);
        Assert.Equal(new Cluster.Options.Simulation(TimeSpan.FromSeconds(2.5)), simulated!.Simulation);
        Assert.Equal(["sim0", "sim1", "sim2"], simulated.Devices.Select(slot => slot.Name));
        Assert.NotEqual(real.Cluster, simulated.Cluster);
        Assert.NotEqual(real.Records, simulated.Records);
        Assert.NotEqual(real.Results, simulated.Results);
    }

    [Theory]
    [InlineData("sim:2000", "1ms", "--devices sim:2000: ")]
    [InlineData("sim:2", "0ms", "--sim-step 0ms: ")]
    [InlineData("sim:2", "1h", "--sim-step 1h: ")]
    [InlineData("sim:2", "NaNs", "--sim-step NaNs: ")]
    [InlineData("cpu:2", "5ms", "--sim-step 5ms: requires simulated devices")]
    public void What_cannot_be_simulated_is_named(string devices, string step, string error)
    {
        using var folder = new TemporaryFolder();
        var (_, errors) = Resolve(folder, devices, ("sim_step", step));
        Assert.Contains(errors, one => one.StartsWith(error, StringComparison.Ordinal));
    }

    private static (ServerOptions? Options, IReadOnlyList<string> Errors) Resolve(
        TemporaryFolder folder,
        string devices,
        params (string Name, string Text)[] more
    )
    {
        Dictionary<string, string?> typed = new()
        {
            ["devices"] = devices,
            ["records"] = Path.Combine(folder.Path, "data"),
            ["results"] = Path.Combine(folder.Path, "results"),
        };
        foreach (var port in (string[])["api_port", "exchange_port", "admin_port", "silo_port", "gateway_port"])
        {
            typed[port] = "0";
        }

        foreach (var (name, text) in more)
        {
            typed[name] = text;
        }

        var configuration = new ServerConfiguration(typed, new Dictionary<string, string?>());
        return (ServerOptionsRules.Resolve(configuration), configuration.Errors);
    }
}
