using System.Net;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Supervision;
using DivCo.Platform;
using Microsoft.Extensions.Hosting.Internal;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cluster.Tests.Server;

public sealed class ServerRestartTests
{
    private readonly ApplicationLifetime _lifetime = new(NullLogger<ApplicationLifetime>.Instance);

    /// <summary>The host stops like this if one of its services fails.</summary>
    [Fact]
    public void A_server_that_nobody_has_asked_to_stop_wants_a_restart()
    {
        using var restart = new ServerRestart(_lifetime);
        _lifetime.StopApplication();
        Assert.Equal(ServerExitCode.Restart, restart.Finish());
    }

    [Fact]
    public void A_server_that_stops_on_purpose_exits_with_0()
    {
        using var idle = new ServerRestart(_lifetime);
        idle.StopForGood();
        using var cancelled = new ServerRestart(_lifetime);
        cancelled.WatchForStop(new CancellationToken(canceled: true));
        Assert.Equal((0, 0), (idle.Finish(), cancelled.Finish()));
    }

    [Fact]
    public void A_removed_server_names_its_clock_only_if_an_earlier_start_has_a_later_time()
    {
        var own = CreateAddress(port: 1, startedAt: 1000);
        SiloAddress[] usual = [own, CreateAddress(port: 1, startedAt: 900), CreateAddress(port: 2, startedAt: 5000)];
        Assert.DoesNotContain("clock", RestartAfterRemoval.ExplainRemoval("w1", own, usual), StringComparison.Ordinal);

        var reason = RestartAfterRemoval.ExplainRemoval("w1", own, [.. usual, CreateAddress(port: 1, startedAt: 1120)]);
        Assert.Mentions(reason, "w1", "clock", "120 s");

        static SiloAddress CreateAddress(int port, int startedAt) =>
            SiloAddress.New(IPAddress.Loopback, port, startedAt);
    }
}
