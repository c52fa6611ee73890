using DivCo.Api.V1;

namespace DivCo.Board.Tests;

/// <summary>The page of a sweep, with user actions and live updates.</summary>
public sealed class SweepPageTests(Chromium browser) : BoardInBrowser(browser)
{
    [Fact]
    public async Task Dragging_along_an_axis_filters_the_table_and_stands_in_the_address()
    {
        await using var page = await Open("sweeps/fashion-tau");

        // Wait for the first update, because it may move the chart.
        await page.Page.Locator("#connection.live").WaitForAsync();
        await page.Page.Locator(".axis").First.HoverAsync();
        var axis = (await page.Page.Locator(".axis").First.BoundingBoxAsync())!;
        var across = axis.X + (axis.Width / 2);
        await page.Page.Mouse.MoveAsync(across, axis.Y + (axis.Height / 2));
        await page.Page.Mouse.DownAsync();
        await page.Page.Mouse.MoveAsync(across, axis.Y + axis.Height + 30, new() { Steps = 4 });
        await page.Page.Mouse.UpAsync();

        // The mouse moves from the middle of the axis to a point beyond its end. So the filter has only an upper bound. The bound is near 1, the
        // middle of 0.1 to 10 on a logarithmic scale.
        var written = await page.Page.Locator("#query").InputValueAsync();
        Assert.StartsWith("lambda_contra:..", written, StringComparison.Ordinal);
        var limit = double.Parse(written["lambda_contra:..".Length..]);
        Assert.InRange(limit, 0.7, 1.5);
        var expected = Cluster
            .Find("fashion-tau")
            .Status.Trials.Count(trial => trial.Parameters["lambda_contra"].NumberValue <= limit);
        Assert.Equal($"{expected} of 60", await page.Page.Locator("#shown").TextContentAsync());
        Assert.Equal($"{expected + 1}", await page.Page.Locator("#table table").GetAttributeAsync("aria-rowcount"));

        // The address contains the filter, so anyone who opens it sees the same trials.
        await page.Go(page.Page.Url);
        Assert.Equal(written, await page.Page.Locator("#query").InputValueAsync());
        Assert.Equal($"{expected} of 60", await page.Page.Locator("#shown").TextContentAsync());
    }

    [Fact]
    public async Task A_trial_that_a_limit_cut_short_is_marked_wherever_it_appears()
    {
        Cluster.Change("fashion-tau/4", trial => trial.State = State.CutShort);
        await using var page = await Open("sweeps/fashion-tau");
        await page.Page.Locator("#query").FillAsync("cut short");
        await page.Page.Locator("#shown", new() { HasText = "1 of 60" }).WaitForAsync();
        await page.Page.Locator("#table .state", new() { HasText = "cut short" }).WaitForAsync();
        foreach (var path in (string[])["sweeps/fashion-tau/4", "compare?trials=fashion-tau/4,fashion-tau/7"])
        {
            await page.Go($"{Address}/{path}");
            await page.Page.GetByText("cut short").First.WaitForAsync();
        }
    }

    [Fact]
    public async Task An_interrupted_sweep_is_not_shown_as_running_and_says_how_to_continue()
    {
        Cluster.Revise("fashion-tau", sweep =>
        {
            sweep.Status.State = State.Interrupted;
            sweep.Status.Reason = "to continue, repeat its command";
        });
        await using var page = await Open("sweeps/fashion-tau");
        Assert.Equal("interrupted", await page.Page.Locator(".title .state").TextContentAsync());
        Assert.Equal(1, await page.Page.GetByText("to continue, repeat its command").CountAsync());
        await page.Go($"{Address}/");
        Assert.Equal(1, await page.Page.Locator(".state", new() { HasText = "interrupted" }).CountAsync());
    }

    /// <summary><c>divco run</c> prints the page's address before the first trial has started, so users open the page early.</summary>
    [Fact]
    public async Task A_page_that_was_opened_before_the_first_report_shows_it()
    {
        Cluster.Add(FakeSweep.Create("young", 1, running: 1));
        await using var page = await Open("sweeps/young");
        Cluster.Change("young/0", trial =>
        {
            trial.State = State.Running;
            trial.Step = 10;
            trial.Value = 0.456;
            trial.Metrics.Add(new Dictionary<string, double> { ["diversity"] = 0.456, ["loss_d"] = 1.25 });
        });
        await page.Page.Locator("#table td.value", new() { HasTextString = "0.456" }).WaitForAsync();
        await page.Page.Locator("#table td", new() { HasTextString = "1.25" }).WaitForAsync();
    }

    [Fact]
    public async Task A_first_visit_loads_little_beside_pictures_and_curves()
    {
        await using var page = await Open("sweeps/fashion-tau");
        var bytes = await page.CountLoadedBytes();
        TestContext.Current.TestOutputHelper!.WriteLine($"{bytes / 1000} kB");
        Assert.InRange(bytes, 20_000, 60_000);
    }
}
