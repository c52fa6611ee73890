namespace DivCo.Board.Tests;

/// <summary>
/// Measures how much memory a server needs for open pages. The test runs alone, because other tests would use memory of the same process.
/// </summary>
[CollectionDefinition(nameof(MemoryTests), DisableParallelization = true)]
[Collection(nameof(MemoryTests))]
public sealed class MemoryTests
{
    private const int Pages = 40;

    [Fact]
    [Trait("speed", "long")]
    public async Task An_open_page_costs_its_server_a_fraction_of_a_megabyte()
    {
        var cancel = TestContext.Current.CancellationToken;
        await using var cluster = await FakeCluster.Start();
        cluster.Picture = BoardInBrowser.ReadPicture;
        cluster.Add(FakeSweep.Create("tau", 1000));
        var (board, channel) = await BoardInBrowser.Serve(cluster.Address);
        await using var _ = board;
        using var __ = channel;
        using var client = new HttpClient { DefaultRequestHeaders = { { "Accept", "text/event-stream" } } };
        List<StreamReader> streams = [];
        await Open();
        var before = Settled();
        for (var page = 0; page < Pages; page++)
        {
            await Open();
        }

        // The result includes the client ends of the streams, which are in the same process.
        var each = (Held() - before) / Pages / 1000;
        TestContext.Current.TestOutputHelper!.WriteLine($"{each} kB for each open page");
        Assert.True(each <= 500, $"{each} kB for each open page");
        streams.ForEach(stream => stream.Dispose());

        // Loads the trials and then follows the updates, as a page does.
        async Task Open()
        {
            await client.GetByteArrayAsync($"{board.Urls.Single()}/sweeps/tau/trials", cancel);
            var stream = new StreamReader(
                await client.GetStreamAsync($"{board.Urls.Single()}/sweeps/tau?after=7", cancel)
            );
            streams.Add(stream);
            while (await stream.ReadLineAsync(cancel) != "event: alive") { }
        }
    }

    /// <summary>
    /// Returns the memory in use after it has stopped falling. Several garbage collections may be needed to free what earlier tests left behind.
    /// </summary>
    private static long Settled()
    {
        var before = long.MaxValue;
        var now = Held();
        while (now < before)
        {
            before = now;
            now = Held();
        }

        return now;
    }

    private static long Held()
    {
        GC.Collect();
        GC.WaitForPendingFinalizers();
        return GC.GetTotalMemory(forceFullCollection: true);
    }
}
