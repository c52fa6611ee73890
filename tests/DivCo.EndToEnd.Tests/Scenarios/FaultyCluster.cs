using DivCo.EndToEnd.Tests.Processes;

namespace DivCo.EndToEnd.Tests.Scenarios;

internal enum ClusterFault
{
    OneWayLink,
    TwoWayLink,
    BlockedExchange,
    IsolatedServer,
    FrozenServer,
    KilledServer,
    SilentRedis,
    ReadOnlyRedis,
    OlderRedis,
}

/// <summary>Three servers with one device each, in network namespaces, and their Redis. Like systemd, it restarts each server that ends.</summary>
internal sealed class FaultyCluster(Scenario scenario, Network network, Redis redis)
{
    private const int ExchangePort = 7401;

    private readonly HashSet<Server> _starting = [];

    /// <summary>A killed server, which stays down until the repair.</summary>
    private Server? _down;

    public int Restarts { get; private set; }

    public bool AreAllUp => _starting.Count == 0;

    public static async Task<FaultyCluster> Start(Scenario scenario, Network network)
    {
        var redis = await Redis.Start(scenario, "--bind", "127.0.0.1", network.HostAddress, "--protected-mode", "no");
        string[] options =
        [
            "--redis",
            $"{network.HostAddress}:{redis.Port}",
            "--allow-code",
            "--exchange-port",
            $"{ExchangePort}",
            "--silo-port",
            "7403",
        ];
        foreach (var name in (string[])["north", "south", "west"])
        {
            await scenario.Server(name, node: network.Node(name), options: options);
        }

        return new(scenario, network, redis);
    }

    /// <summary>Saves the records to which the next <see cref="ClusterFault.OlderRedis"/> goes back.</summary>
    public void BackUpRedis() => redis.BackUp();

    /// <param name="other">The other end of a link.</param>
    public async Task Cause(ClusterFault fault, Server victim, Server other)
    {
        switch (fault)
        {
            case ClusterFault.OneWayLink:
                victim.Node!.Drop(other.Node!.Address);
                break;
            case ClusterFault.TwoWayLink:
                victim.Node!.Drop(other.Node!.Address);
                other.Node.Drop(victim.Node.Address);
                break;
            case ClusterFault.BlockedExchange:
                victim.Node!.Drop(other.Node!.Address, ExchangePort);
                break;
            case ClusterFault.IsolatedServer:
                victim.Node!.Isolate();
                break;
            case ClusterFault.FrozenServer:
                victim.Pause();
                break;
            case ClusterFault.KilledServer:
                _down = victim;
                await victim.Kill();
                break;
            case ClusterFault.SilentRedis:
                foreach (var server in scenario.Servers)
                {
                    server.Node!.Drop(network.HostAddress, redis.Port);
                }

                break;
            case ClusterFault.ReadOnlyRedis:
                await redis.Demote();
                break;
            case ClusterFault.OlderRedis:
                var processes = scenario.Servers.Select(server => server.Process).ToList();
                await redis.RestoreBackup();
                await Task.WhenAll(processes.Select(process => process.WaitForExit()));
                break;
        }
    }

    public async Task Repair(Server victim)
    {
        _down = null;
        victim.Resume();
        victim.Node!.Rejoin();
        await redis.Promote();
        foreach (var server in scenario.Servers)
        {
            server.Node!.StopDropping();
        }
    }

    /// <summary>Restarts the servers that have ended, and connects to those that have become ready.</summary>
    public async Task Supervise()
    {
        foreach (var server in scenario.Servers.Where(server => server != _down))
        {
            if (server.Process.HasExited)
            {
                Assert.True(await server.Process.WaitForExit() != 0, $"{server.Process}");
                Restarts++;
                server.Begin();
                _starting.Add(server);
            }
            else if (server.HasStarted && _starting.Remove(server))
            {
                await server.IsReady();
            }
        }
    }
}
