using System.Text.RegularExpressions;
using DivCo.EndToEnd.Tests.Processes;
using DivCo.EndToEnd.Tests.Scenarios;

namespace DivCo.EndToEnd.Tests.Observability;

/// <summary>Tests which alerts a real Prometheus fires when parts of a cluster fail.</summary>
public sealed partial class AlertTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task Each_failure_of_a_cluster_fires_its_own_alert_and_no_other()
    {
        Redis.SkipIfMissing();
        Assert.SkipWhen(
            Prometheus.FindSkipReason() is not null && Environment.GetEnvironmentVariable("CI") != "true",
            Prometheus.FindSkipReason() ?? ""
        );
        await using var scenario = new Scenario();
        using var disk = SmallDisk.Mount(scenario.Results);
        scenario.Environment["DIVCO_SERVER_METRICS"] = "true";
        var tls = await scenario.Secure("submitter");
        var redis = await Redis.Start(scenario);
        string[] common = ["--tls", tls, "--redis", redis.Endpoints];
        string[] simulated = ["--devices", "sim:1", "--sim-step", "20ms"];
        var north = await scenario.Server(
            "north",
            options: ["--tokens", scenario.TokenFile(), .. simulated, .. common]
        );
        var south = await scenario.Server("south", options: ["--role", "silo", .. simulated, .. common]);
        using var prometheus = await Prometheus.Start(scenario, CopyRules(scenario), [north.Admin, south.Admin]);
        await Deadline.Until("both servers to be ready", async () =>
            await prometheus.Answers("divco_server_ready == 1") == 2 ? "ready" : null
        );
        var sweep = await scenario.Submit(Specs.Tiny(steps: 100_000, every: 50), "--id", "watched");
        await sweep.WaitForCheckpoint(50);
        await Fires();

        await redis.Kill();
        await Fires("DivcoRedisDown");
        await redis.StartAgain();
        await Fires();

        // Redis still has room for every write.
        await redis.Execute("SETRANGE ballast 40000000 x");
        await redis.Execute("CONFIG SET maxmemory 55000000");
        await Fires("DivcoRedisAlmostFull");
        await redis.Execute("CONFIG SET maxmemory 0");
        await Fires();

        disk.MakeReadOnly();
        await Fires("DivcoCheckpointsFail");
        disk.MakeWritable();
        await Fires();

        await sweep.Stop();
        disk.Fill();
        await Fires("DivcoDiskFull");
        disk.Empty();
        await Fires();

        using (var authority = new Authority(tls))
        using (var ending = authority.Issue(until: 5, life: 90))
        {
            authority.Copy(Path.Combine(scenario.Folder, "next"), ending);
            foreach (var file in (string[])["silo.key", "silo.crt"])
            {
                File.Move(Path.Combine(scenario.Folder, "next", file), Path.Combine(tls, file), overwrite: true);
            }
        }

        await Fires("DivcoCertificateExpires");

        // The alert fires as soon as one server has read the new certificate. The other server may need another second.
        await Deadline.Until("divco devices to warn of the certificate", async () =>
            (await scenario.Run("devices")).Output.Contains(
                "warning: the certificate silo.crt expires in",
                StringComparison.Ordinal
            )
                ? "warned"
                : null
        );
        (await scenario.Run("certs", "--to", "certs")).MustSucceed();
        await Fires();

        await south.Kill();
        await Fires("DivcoServerDown");

        // Waits until exactly these alerts fire. The test fails if another alert fires.
        async Task Fires(params string[] expected)
        {
            await Deadline.Until(
                expected is [] ? "all alerts to end" : $"{expected[0]} to fire",
                async () =>
                {
                    var firing = await prometheus.FiringAlerts();
                    if (expected is not [])
                    {
                        Assert.Empty(firing.Except(expected));
                    }

                    return firing.SequenceEqual(expected) ? "done" : null;
                },
                period: TimeSpan.FromMilliseconds(500)
            );
        }
    }

    /// <summary>Copies the repository's rules for Prometheus. In the copy, alerts fire after 2 s instead of a minute or two.</summary>
    private static string CopyRules(Scenario scenario)
    {
        var source = Path.Combine(Installation.Repository, "deploy", "observability", "prometheus");
        foreach (var name in (string[])["recording.yaml", "alerts.yaml"])
        {
            scenario.Write(name, ShortWait().Replace(File.ReadAllText(Path.Combine(source, name)), "for: 2s"));
        }

        return scenario.Folder;
    }

    [GeneratedRegex("for: [12]m")]
    private static partial Regex ShortWait();
}
