using DivCo.Api.V1;
using DivCo.Formats;
using Microsoft.Playwright;

namespace DivCo.Board.Tests;

/// <summary>Actions that each role may take on a page, and open pages whose server shuts down.</summary>
[Trait("speed", "slow")]
public sealed class ActionTests(Chromium browser) : IAsyncLifetime
{
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(20); // shorter than 30 s, the time of a server that waits for open streams

    private readonly Sessions _sessions = new(new TicketsInMemory(TimeProvider.System));
    private FakeCluster _cluster = null!;
    private Microsoft.AspNetCore.Builder.WebApplication _board = null!;
    private Grpc.Net.Client.GrpcChannel _channel = null!;

    private string Address => _board.Urls.Single();

    public async ValueTask InitializeAsync()
    {
        _cluster = await FakeCluster.Start();
        _cluster.Picture = BoardInBrowser.ReadPicture;
        _cluster.Add(FakeSweep.Create("tau", 12));
        _cluster.Tokens["v"] = AccessRole.Viewer;
        _cluster.Tokens["s"] = AccessRole.Submitter;
        (_board, _channel) = await BoardInBrowser.Serve(_cluster.Address, _sessions);
    }

    public async ValueTask DisposeAsync()
    {
        await _board.DisposeAsync();
        _channel.Dispose();
        await _cluster.DisposeAsync();
    }

    [Fact]
    public async Task A_trial_that_is_stopped_from_its_page_stops()
    {
        Assert.Equal(State.Running, _cluster.Find("tau").Status.Trials[9].State);
        await using var page = await browser.Open($"{await _sessions.AddressFor("s")}&to=sweeps/tau/9", board: Address);
        await page.Page.Locator("button.act", new() { HasTextString = "Stop" }).ClickAsync();
        Assert.Equal("divco stop tau/9", await page.Page.Locator("#stop code").TextContentAsync());
        await page.Page.Locator("#stop button[type=submit]").ClickAsync();
        await page.Page.Locator(".title .state.stopped").WaitForAsync();
        Assert.Equal(State.Stopped, _cluster.Find("tau").Status.Trials[9].State);
        Assert.Equal($"{Address}/sweeps/tau/9", page.Page.Url);
    }

    [Fact]
    public async Task A_sweep_gets_more_trials_from_its_page_after_a_refused_number()
    {
        await using var page = await browser.Open($"{await _sessions.AddressFor("s")}&to=sweeps/tau", board: Address);
        await page.Page.Locator("button.act", new() { HasTextString = "Extend" }).ClickAsync();
        await page.Page.Locator("#extend-trials").FillAsync("100000");
        await page.Page.Locator("#extend button[type=submit]").ClickAsync();
        await page.Page.Locator("#extend .refusal", new() { HasTextString = "out of range" }).WaitForAsync();
        await page.Page.Locator("#extend-trials").FillAsync("42");

        // An update of the page must not discard what a user is typing.
        _cluster.Change("tau/4", trial => trial.Value = 0.987);
        await page.Page.Locator(".bests li:first-child .own", new() { HasTextString = "0.987" }).WaitForAsync();
        Assert.Empty(await page.Faults());
        Assert.Equal(
            "divco extend tau --set limits.max_trials=42",
            await page.Page.Locator("#extend code").TextContentAsync()
        );
        await page.Page.Locator("#extend button[type=submit]").ClickAsync();
        await page.Page.Locator("#extend").WaitForAsync(new() { State = WaitForSelectorState.Hidden });
        Assert.Equal(42, _cluster.Find("tau").Spec.Limits.MaxTrials);
    }

    [Fact]
    public async Task A_paused_trial_says_why_and_can_be_found()
    {
        await using var page = await browser.Open(
            $"{await _sessions.AddressFor("s")}&to=sweeps/tau%3Fq%3Dpaused",
            board: Address
        );
        Assert.Equal("1 of 12", await page.Page.Locator("#shown").TextContentAsync());
        Assert.StartsWith(
            "pausedrank 14 of 30",
            await page.Page.Locator("#table .why").TextContentAsync(),
            StringComparison.Ordinal
        );
        await page.Page.Locator("#table td a").ClickAsync();
        Assert.StartsWith(
            "rank 14 of 30",
            await page.Page.Locator(".reason").TextContentAsync(),
            StringComparison.Ordinal
        );
        await page.Page.Locator("button.act", new() { HasTextString = "Resume" }).ClickAsync();
        Assert.Equal("divco resume tau/5", await page.Page.Locator("#resume code").TextContentAsync());
        await Assertions.Expect(page.Page.Locator("#resume .plan")).ToHaveTextAsync("It continues tau/5.");
    }

    [Fact]
    public async Task A_viewer_is_not_offered_what_would_be_refused()
    {
        await using var page = await browser.Open($"{await _sessions.AddressFor("v")}&to=sweeps/tau", board: Address);
        Assert.Equal("tau", await page.Page.Locator("h1").TextContentAsync());
        Assert.Equal(0, await page.Page.Locator("button.act, dialog").CountAsync());
    }

    [Fact]
    public async Task Whoever_submitted_another_sweep_is_not_offered_to_stop_this_one()
    {
        var sweep = FakeSweep.Create("hers", 12);
        sweep.Status.SubmittedBy = "alice";
        _cluster.Add(sweep);
        await using var page = await browser.Open($"{await _sessions.AddressFor("s")}&to=sweeps/hers", board: Address);
        await page.Page.Locator(".sub", new() { HasTextString = "by alice" }).WaitForAsync();
        Assert.Equal(0, await page.Page.Locator("button.act, dialog").CountAsync());
    }

    [Fact]
    public async Task A_server_ends_though_pages_are_open_and_their_buttons_go()
    {
        await using var page = await browser.Open($"{await _sessions.AddressFor("s")}&to=sweeps/tau", board: Address);
        await page.Page.Locator("#connection.live").WaitForAsync();
        await _board
            .StopAsync(TestContext.Current.CancellationToken)
            .WaitAsync(_timeout, TestContext.Current.CancellationToken);
        await page.Page.Locator("#connection.lost").WaitForAsync();
        await Assertions.Expect(page.Page.Locator(".act:visible")).ToHaveCountAsync(0);
    }

    [Fact]
    public async Task A_sweep_keeps_resume_while_a_user_has_stopped_one_of_its_trials()
    {
        _cluster.Change("tau/5", trial => trial.State = State.Stopped); // by the stopping rule
        await using var page = await browser.Open($"{await _sessions.AddressFor("s")}&to=sweeps/tau", board: Address);
        await Assertions.Expect(page.Page.Locator(".act")).ToHaveTextAsync(["Extend", "Stop"]);
        _cluster.Change("tau/9", trial => trial.State = State.Stopped);
        await page.Page.Locator("#open-resume").WaitForAsync();
        await Assertions.Expect(page.Page.Locator(".act")).ToHaveTextAsync(["Extend", "Stop", "Resume"]);
    }

    [Fact]
    public async Task A_trial_that_cannot_continue_exactly_gets_a_button_for_that_instead_of_extend()
    {
        await using var page = await browser.Open($"{await _sessions.AddressFor("s")}&to=sweeps/tau", board: Address);
        _cluster.Change("tau/9", trial => (trial.State, trial.NeedsInexact) = (State.Queued, true));
        await Assertions.Expect(page.Page.Locator(".act")).ToHaveTextAsync(["Stop", "Resume inexactly"]);
        await page.Page.Locator("#open-inexact").ClickAsync();
        await Assertions.Expect(page.Page.Locator("#inexact code")).ToHaveTextAsync("divco resume tau --inexact");
        await page.Page.Locator("#inexact button[type=submit]").ClickAsync();
        await page.Page.Locator("#inexact").WaitForAsync(new() { State = WaitForSelectorState.Hidden });
        Assert.Contains("resume tau --inexact", _cluster.Calls);
    }

    [Fact]
    public async Task A_single_training_gets_more_steps_once_it_has_ended_and_never_more_trials()
    {
        var single = FakeSweep.Create("single", 1, running: 0);
        single.Spec.Parameters.Clear();
        _cluster.Add(single);
        await using var page = await browser.Open($"{await _sessions.AddressFor("s")}&to=sweeps/single", Address);
        await page.Page.Locator("#open-stop").WaitForAsync();
        await Assertions.Expect(page.Page.Locator("#open-extend")).ToHaveCountAsync(0);

        _cluster.Revise("single", sweep => sweep.Status.State = State.Succeeded);
        await page.Page.Locator("#open-extend").ClickAsync();
        await page.Page.Locator("#extend input").FillAsync("4000");
        await Assertions
            .Expect(page.Page.Locator("#extend code"))
            .ToHaveTextAsync("divco extend single --set steps=4000");
        await page.Page.Keyboard.PressAsync("Enter");
        await page.Page.Locator("#extend").WaitForAsync(new() { State = WaitForSelectorState.Hidden });
        Assert.Equal(4000, _cluster.Find("single").Spec.Trial.Steps);
    }
}
