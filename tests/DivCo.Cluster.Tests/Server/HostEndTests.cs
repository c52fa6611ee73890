using DivCo.Cluster.Supervision;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DivCo.Cluster.Tests.Server;

public sealed class HostEndTests
{
    [Fact]
    public async Task A_failed_background_service_ends_the_server_so_that_it_can_restart()
    {
        var cancellation = TestContext.Current.CancellationToken;
        var failure = new TaskCompletionSource();
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Services.AddHostedService(_ => new Service(failure.Task));
        using var host = builder.Build();
        await host.StartAsync(cancellation);

        failure.SetException(new IOException("broken"));
        Assert.Null(await Record.ExceptionAsync(() => HostEnd.Wait(host, cancellation)));
    }

    private sealed class Service(Task work) : BackgroundService
    {
        protected override Task ExecuteAsync(CancellationToken stoppingToken) => work;
    }
}
