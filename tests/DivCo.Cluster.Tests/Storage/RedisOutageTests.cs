using DivCo.Cluster.Storage;
using Orleans.Persistence.Redis;
using Orleans.Reminders.Redis;

namespace DivCo.Cluster.Tests.Storage;

public sealed class RedisOutageTests
{
    [Theory]
    [InlineData(typeof(TaskCanceledException))]
    [InlineData(typeof(InvalidOperationException))]
    [InlineData(typeof(IOException))]
    [InlineData(typeof(FormatException))]
    public async Task Whatever_the_client_throws_the_records_are_unavailable(Type thrown)
    {
        var failure = await Assert.ThrowsAsync<RedisStorageException>(() =>
            RedisOutage.Guard<int>(() => throw (Exception)Activator.CreateInstance(thrown)!)
        );
        Assert.True(Blocker.FromException(new OrleansException("wrapped", failure))?.IsRedis);
    }

    [Fact]
    public void A_failed_reminder_is_an_outage_but_a_bug_is_none()
    {
        Assert.True(Blocker.FromException(new RedisRemindersException("READONLY"))?.IsRedis);
        Assert.Null(Blocker.FromException(new InvalidOperationException()));
    }
}
