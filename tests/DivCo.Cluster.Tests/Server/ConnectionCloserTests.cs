using DivCo.Cluster.Server;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Cluster.Tests.Server;

/// <summary>Connections that are still open some time after shutdown began.</summary>
public sealed class ConnectionCloserTests
{
    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    public async Task Open_connections_are_closed_and_logged_if_there_are_any(int count)
    {
        var time = new FakeTimeProvider();
        var log = new LogLines<ConnectionCloser>();
        using var closer = new ConnectionCloser(time, log);
        var serve = closer.Track(async connection =>
        {
            var closed = new TaskCompletionSource();
            await using var registration = connection.ConnectionClosed.Register(closed.SetResult);
            await closed.Task;
        });
        var connections = Enumerable.Range(0, count).Select(_ => serve(new DefaultConnectionContext())).ToList();

        await closer.StoppingAsync(TestContext.Current.CancellationToken);
        Assert.All(connections, connection => Assert.False(connection.IsCompleted));
        time.Advance(TimeSpan.FromSeconds(2));

        await Task.WhenAll(connections);
        Assert.Equal(
            count == 0 ? [] : ["Closing connections that are still open 2 s after shutdown began: 2"],
            log.Written
        );
    }
}
