using System.Net;
using System.Text.Json;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Tests.Server;
using DivCo.Cluster.Trials;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Orleans.Storage;

namespace DivCo.Cluster.Tests.Trials;

/// <summary>Tests of the real grain, in a silo that runs in the test process.</summary>
public sealed class TrialGrainTests
{
    [Fact]
    [Trait("speed", "slow")]
    public async Task Losses_that_a_worker_tells_between_two_leases_are_kept()
    {
        using var folder = new TemporaryFolder();
        using var silo = Silo(folder.Path);
        await silo.StartAsync(TestContext.Current.CancellationToken);
        var trial = silo.Services.GetRequiredService<IGrainFactory>().GetGrain<ITrialReports>("sweep/0");
        var betweenLeases = new TrialState
        {
            Phase = TrialPhase.Queued,
            Quorum = new QuorumState { Epoch = 3, Phase = QuorumPhase.Running },
        };
        await silo
            .Services.GetRequiredService<IGrainStorage>()
            .WriteStateAsync("trial", trial.GetGrainId(), new GrainState<TrialState>(betweenLeases));

        Assert.Null(await trial.Report(2, [(10, new() { ["loss_d"] = 1 })]));
        Assert.Null(await trial.Report(3, [(10, new() { ["loss_d"] = 2 })]));
        Assert.Null(await trial.Report(3, [(10, new() { ["loss_d"] = 2 }), (20, new() { ["loss_d"] = 3 })]));
        await silo.StopAsync(TestContext.Current.CancellationToken);
        Assert.Equal(
            [2, 3],
            File.ReadLines(Path.Combine(folder.Path, "sweep", "trials", "0", "metrics.jsonl"))
                .Select(line => JsonElement.Parse(line).GetProperty("metrics").GetProperty("loss_d").GetInt32())
        );
    }

    private static IHost Silo(string folder)
    {
        var ports = FreePorts.Take(2);
        var builder = Host.CreateApplicationBuilder();
        builder.Logging.ClearProviders();
        builder.UseOrleans(silo =>
        {
            silo.AddClustering(
                new ClusteringOptions
                {
                    SiloName = "a",
                    SiloPort = ports[0],
                    GatewayPort = ports[1],
                }
            );
            new StorageLocation(Path.Combine(folder, "data")).AddTo(silo);
            silo.Services.AddPlacementDirector<DevicePlacement, DevicePlacementDirector>();
            silo.Services.AddSingleton<ActiveSilos>()
                .AddSingleton<LoggedSweeps>()
                .AddSingleton(
                    new ServerOptions
                    {
                        Role = ServerRole.All,
                        Name = "a",
                        Cluster = "divco",
                        Records = Path.Combine(folder, "data"),
                        Results = folder,
                        Devices = [],
                        Listen = IPAddress.Loopback,
                        Advertise = IPAddress.Loopback,
                        AdminListen = IPAddress.Loopback,
                        ApiPort = 0,
                        ExchangePort = 0,
                        AdminPort = 0,
                        SiloPort = ports[0],
                        GatewayPort = ports[1],
                    }
                );
        });
        return builder.Build();
    }
}
