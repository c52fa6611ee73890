namespace DivCo.Board.Tests;

/// <summary>Updates of open pages, in many tabs and behind a load balancer whose streams break.</summary>
public sealed class StreamTests(Chromium browser) : BoardInBrowser(browser)
{
    /// <summary>
    /// Without TLS, a browser opens at most six connections to a server for all its tabs. All ten tabs of this test count as visible, like windows
    /// side by side, so all of them want updates.
    /// </summary>
    [Fact]
    public async Task Ten_open_tabs_all_hear_the_news()
    {
        await using var first = await Open("");
        List<OpenPage> tabs = [first];
        while (tabs.Count < 10)
        {
            tabs.Add(await first.OpenSecondTab());
        }

        Cluster.Change("fashion-tau/4", trial => trial.Value = 0.971);
        await Task.WhenAll(
            tabs.Select(tab => tab.Page.Locator(".best b", new() { HasTextString = "0.971" }).WaitForAsync())
        );
        Assert.All(tabs, tab => Assert.Empty(tab.ConsoleMessages));
    }

    /// <summary>The server of <c>divco run</c> stops as soon as its sweep has ended.</summary>
    [Fact]
    public async Task A_page_gets_the_last_state_before_its_server_stops()
    {
        var (other, channel) = await Serve(Cluster.Address);
        using var _ = channel;
        await using var __ = other;
        await using var page = await Open("sweeps/fashion-tau", board: other.Urls.Single());
        await Shows(page, 0.983); // from now on, the page is connected
        Cluster.Change("fashion-tau/6", trial => trial.Value = 0.984);
        await other.StopAsync(TestContext.Current.CancellationToken);
        await page.Page.Locator("#table td.value", new() { HasTextString = "0.984" }).WaitForAsync();
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_page_lives_on_while_gateways_take_turns_and_streams_break()
    {
        var (other, channel) = await Serve(Cluster.Address);
        using var _ = channel;
        await using var __ = other;
        await using var proxy = await RoundRobinProxy.Start(Address, other.Urls.Single());
        await using var page = await Open("sweeps/fashion-tau", board: proxy.Address);
        await page.Page.EvaluateAsync("window.isTheSame = true");
        await Shows(page, 0.981);
        proxy.AbortStreams();
        await Shows(page, 0.982);

        // One of the two gateways stops. From now on, every other request fails.
        await other.StopAsync(TestContext.Current.CancellationToken);
        proxy.AbortStreams();
        await Shows(page, 0.983);
        Assert.True(await page.Page.EvaluateAsync<bool>("window.isTheSame"));
    }

    /// <summary>Changes the value of a trial, and waits until the page shows it.</summary>
    private async Task Shows(OpenPage page, double value)
    {
        Cluster.Change("fashion-tau/6", trial => trial.Value = value);
        await page.Page.Locator(".bests li:first-child .value", new() { HasTextString = $"{value}" }).WaitForAsync();
        await page.Page.Locator("#table td.value", new() { HasTextString = $"{value}" }).WaitForAsync();
    }
}
