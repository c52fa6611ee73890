using System.Net;
using System.Net.Sockets;
using DivCo.Cli.Output;

namespace DivCo.Cli.Tests.Connection;

public sealed class RpcFailureTests
{
    /// <summary>The operating system accepts connections for a frozen server, but the server doesn't respond.</summary>
    [Fact]
    [Trait("speed", "slow")]
    public async Task A_frozen_server_is_reported_as_unreachable()
    {
        using var frozen = new TcpListener(IPAddress.Loopback, 0);
        frozen.Start();
        var address = $"https://{frozen.LocalEndpoint}/";
        var list = await Divco.RunAsync("list", "--server", address);
        Assert.Mentions(list.Error, $"{address}", "20 s");
        Assert.Equal((int)ExitCode.Unreachable, list.Code);
    }
}
