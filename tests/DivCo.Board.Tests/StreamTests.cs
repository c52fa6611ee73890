using DivCo.Api.V1;
using Microsoft.Playwright;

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

    [Fact]
    public async Task An_update_with_a_new_metric_and_a_new_order_keeps_what_the_user_has_done()
    {
        await using var page = await Open("sweeps/fashion-tau");
        var tick = page.Page.Locator("#table tbody input").First;
        await tick.CheckAsync();
        await page.Page.Locator("#spec summary").ClickAsync();
        await tick.FocusAsync();
        await page.Page.EvaluateAsync("window.tick = document.activeElement");
        Cluster.Change("fashion-tau/6", trial => trial.Metrics["late"] = 7);
        await Shows(page, 0.99);
        await page.Page.GetByRole(AriaRole.Button, new() { Name = "late" }).WaitForAsync();
        Assert.True(
            await page.Page.EvaluateAsync<bool>(
                "tick === document.activeElement && tick.checked && spec.open && scrollY > 0"
            )
        );

        // The sweep ends, so the button of the open dialog goes.
        await page.Page.Locator("#open-stop").ClickAsync();
        Cluster.Revise("fashion-tau", sweep => sweep.Status.State = State.Failed);
        await page.Page.Locator(".troubles").WaitForAsync();
        Assert.True(await page.Page.EvaluateAsync<bool>("!!document.activeElement.closest('#stop:modal')"));
        Assert.Empty(page.ConsoleMessages);
    }

    [Fact]
    public async Task The_time_of_a_running_trial_grows_without_a_report_and_leaves_out_its_waits()
    {
        var time = new TimeSpent
        {
            Queued = 9000,
            Preparing = 2,
            Training = 40,
        };
        await using var page = await Open("sweeps/fashion-tau?q=57");
        await page.Page.Locator("#connection.live").WaitForAsync();
        Cluster.Read("fashion-tau", sweep => sweep.Status.Trials[57].TimeSpent = sweep.Status.TimeSpent = time);
        await page.Page.GetByText("40 s training").WaitForAsync();
        await page.Page.Locator("#row-57").GetByText("42 s", new() { Exact = true }).WaitForAsync();
    }

    [Fact]
    public async Task A_silent_server_is_not_called_live()
    {
        await using var page = await Open("sweeps/fashion-tau");
        await page.Page.Clock.InstallAsync();
        await Shows(page, 0.99);
        using var thaw = new ManualResetEventSlim();
        var frozen = Task.Run(
            () => Cluster.Read("first", _ => thaw.Wait(TimeSpan.FromMinutes(1))),
            TestContext.Current.CancellationToken
        );
        while (await page.Page.Locator("#connection.lost").CountAsync() == 0 && !frozen.IsCompleted)
        {
            await page.Page.Clock.RunForAsync(1000);
        }

        Assert.Mentions(await page.Page.Locator("#connection").InnerTextAsync(), "no answer");
        thaw.Set();
        await page.Page.Locator("#connection.live").WaitForAsync();
    }

    [Fact]
    public async Task An_open_page_does_not_mix_its_sweep_with_a_new_one_of_the_same_id()
    {
        await using var page = await Open("sweeps/first");
        var next = FakeSweep.Create("first", 3);
        next.Status.SubmittedAt.Seconds++;
        Cluster.Add(next);
        await page.Page.GetByRole(AriaRole.Link, new() { Name = "Open it" }).WaitForAsync();
        await Assertions.Expect(page.Page.Locator("main")).ToBeHiddenAsync();
    }

    [Fact]
    public async Task An_open_page_follows_its_sweep_across_more_steps_and_loads_its_pictures_again()
    {
        await using var page = await Open("sweeps/fashion-tau/4");
        var picture = page.Page.Locator("#sample");
        var before = await picture.GetAttributeAsync("src");
        Cluster.Revise("fashion-tau", sweep =>
        {
            sweep.Status.FirstSubmittedAt = sweep.Status.SubmittedAt.Clone();
            sweep.Status.SubmittedAt.Seconds++;
            sweep.Status.Trials[4].Steps = 777_777;
        });
        await page.Page.GetByText("of 777\u202f777").WaitForAsync();
        await Assertions.Expect(picture).Not.ToHaveAttributeAsync("src", before!);

        Cluster.Revise("fashion-tau", sweep => sweep.Spec.Goal[0].Name = "loss_g");
        await page.Page.GetByRole(AriaRole.Link, new() { Name = "Open it" }).WaitForAsync();
    }

    /// <summary>Changes the value of a trial, and waits until the page shows it.</summary>
    private async Task Shows(OpenPage page, double value)
    {
        Cluster.Change("fashion-tau/6", trial => trial.Value = value);
        await page.Page.Locator(".bests li:first-child .own", new() { HasTextString = $"{value}" }).WaitForAsync();
        await page.Page.Locator("#table td.value", new() { HasTextString = $"{value}" }).WaitForAsync();
    }
}
