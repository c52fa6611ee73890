using System.Diagnostics;
using System.Net;
using DivCo.EndToEnd.Tests.Fuzz;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests that servers of each role shut down cleanly after SIGTERM, even during a training. The devices are simulated.</summary>
public sealed class RoleShutdownTests
{
    /// <summary>Kubernetes' default grace period for a pod.</summary>
    private static readonly TimeSpan _grace = TimeSpan.FromSeconds(30);

    [Fact]
    [Trait("speed", "long")]
    public async Task Servers_of_every_role_shut_down_cleanly_and_the_trial_goes_on()
    {
        await using var scenario = new Scenario();
        string[] worker = ["--role", "silo", "--devices", "sim:1", "--sim-step", "50ms"];
        var control = await scenario.Server("control", options: ["--role", "silo", "--devices", "sim:0"]);
        var north = await scenario.Server("north", options: worker);
        await scenario.Server("south", options: worker);
        var gate = await scenario.Server("gate", options: ["--role", "gateway", "--devices", "sim:0"]);
        var spec = Specs.Tiny(Specs.Endless, every: Specs.Endless).Replace("{workers: 2}", "{workers: [1, 2]}");
        var sweep = await scenario.Submit(spec, "--id", "orderly");
        foreach (var server in (Server[])[gate, control, north])
        {
            var before = (await sweep.WaitUntil("train", it => it.Status.Trials is [{ Devices.Count: > 0, Step: > 5 }]))
                .Status
                .Trials[0]
                .Step;
            await End(server);
            await server.Start();
            var after = (await sweep.WaitUntil("go on", it => it.Status.Trials is [{ } trial] && trial.Step > before))
                .Status
                .Trials[0];
            TestContext.Current.TestOutputHelper?.WriteLine(
                $"{server.Name}: step {before} before, {after.Step} after, epoch {after.Epoch}"
            );
        }

        var last = (await sweep.Stop()).Status.Trials[0].Step;
        var reports = new LossReports(Path.Combine(scenario.Results, "_simulated"), "orderly").All;
        Assert.Equal(Enumerable.Range(1, last / 2).Select(i => 2 * i), reports.Select(report => report.Step));
        Assert.True(reports[0].Epoch < reports[^1].Epoch, "the trial has started over");
    }

    /// <summary>
    /// Stops a server with SIGTERM, while a client has left a request unfinished. From
    /// then on, the server must report that it isn't ready. It must exit with code 0.
    /// </summary>
    private static async Task End(Server server)
    {
        using var http = new HttpClient { Timeout = TimeSpan.FromSeconds(5) };
        Assert.Equal(HttpStatusCode.OK, await Readiness(http, server));
        using var stranger = new RawGrpc(server.Admin);

        // After five seconds, the web server itself closes requests that send less than 240 bytes
        // a second, and a handover can take that long. Half of a 64 KiB message lasts two minutes.
        byte[] half = [0, 0, 1, 0, 0, .. new byte[32 * 1024]];
        using var halfSaid = await stranger.Open("/grpc.health.v1.Health/Watch", "", half, new Outcomes());

        // The server reads the frames of a connection in order. So its answer to
        // this request shows that it has already received the unfinished request.
        Assert.Equal("grpc 0", await stranger.Send("/grpc.health.v1.Health/Check", "", [0, 0, 0, 0, 0], "10S"));
        var started = Stopwatch.GetTimestamp();
        server.Process.Send(Signal.Terminate);
        List<HttpStatusCode?> seen = [];
        while (!server.Process.HasExited && Stopwatch.GetElapsedTime(started) < _grace)
        {
            seen.Add(await Readiness(http, server));
        }

        Assert.Equal(0, await server.Process.WaitForExit());
        var took = Stopwatch.GetElapsedTime(started);
        TestContext.Current.TestOutputHelper?.WriteLine(
            $"{server.Name}: exit 0 after {took.TotalSeconds:0.0} s; readiness: {string.Join(", ", seen.CountBy(status => $"{status?.ToString() ?? "no answer"}").Select(count => $"{count.Value} x {count.Key}"))}"
        );
        Assert.True(took < _grace, $"{took}");

        // The first answers may come from before the signal. Once the server has reported that it isn't ready, it must never be ready again.
        Assert.All(seen.SkipWhile(status => status == HttpStatusCode.OK), status =>
            Assert.NotEqual(HttpStatusCode.OK, status)
        );
        Assert.Contains(
            "Closing connections that are still open",
            server.Process.Errors.Text,
            StringComparison.Ordinal
        );
        Assert.DoesNotContain("are still on this silo after", server.Process.Errors.Text, StringComparison.Ordinal);
    }

    /// <summary>Returns the status of the readiness check. Null if the server no longer answers.</summary>
    private static async Task<HttpStatusCode?> Readiness(HttpClient http, Server server)
    {
        try
        {
            using var answer = await http.GetAsync(
                new Uri(server.Admin, "health/ready"),
                TestContext.Current.CancellationToken
            );
            return answer.StatusCode;
        }
        catch (Exception e) when (e is HttpRequestException or TaskCanceledException)
        {
            return null;
        }
    }
}
