using System.Net;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Hosting.Server.Features;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace DivCo.Tests;

/// <summary>An exchange hub with its own Kestrel server on a loopback port, as in a server process.</summary>
internal sealed class ExchangeServer : IAsyncDisposable
{
    private readonly WebApplication _app;

    private ExchangeServer(WebApplication app) => _app = app;

    public ExchangeHub Hub => _app.Services.GetRequiredService<ExchangeHub>();

    public IServiceProvider Services => _app.Services;

    public Uri Address =>
        new(_app.Services.GetRequiredService<IServer>().Features.Get<IServerAddressesFeature>()!.Addresses.First());

    public static async Task<ExchangeServer> StartAsync(ExchangeHub? hub = null, int port = 0)
    {
        var builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.WebHost.ConfigureKestrel(kestrel =>
        {
            kestrel.Listen(IPAddress.Loopback, port, listen => listen.Protocols = HttpProtocols.Http2);
        });
        if (hub is not null)
        {
            builder.Services.AddSingleton(hub);
        }

        builder.Services.AddGradientExchange();
        var app = builder.Build();
        var server = new ExchangeServer(app);
        app.MapGradientExchange();
        await app.StartAsync(TestContext.Current.CancellationToken);
        return server;
    }

    public static async Task<ExchangeServer[]> StartManyAsync(int count)
    {
        var servers = new ExchangeServer[count];
        for (var i = 0; i < count; i++)
        {
            servers[i] = await StartAsync();
        }

        return servers;
    }

    /// <summary>Stops the server immediately, which aborts its connections.</summary>
    public async Task KillAsync() => await _app.StopAsync(new CancellationToken(canceled: true));

    public async ValueTask DisposeAsync()
    {
        await KillAsync();
        await _app.DisposeAsync();
    }

    public static Quorum QuorumOf(IReadOnlyList<Uri> addresses, uint epoch = 1, string trialId = "sweep/0") =>
        new(trialId, epoch, [.. Enumerable.Range(0, addresses.Count).Select(r => $"silo/cpu{r:D3}")], addresses);

    public static Quorum QuorumOf(IReadOnlyList<ExchangeServer> servers, uint epoch = 1) =>
        QuorumOf([.. servers.Select(s => s.Address)], epoch);
}
