using DivCo.Cluster.Sweeps;
using DivCo.Formats;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Logging;
using Microsoft.Playwright;
using static Microsoft.Playwright.Assertions;

namespace DivCo.Board.Tests;

/// <summary>Logging in and out in a browser.</summary>
public sealed class LoginTests(Chromium browser) : BoardInBrowser(browser)
{
    [Fact]
    public async Task Another_port_of_the_host_gets_nothing_of_the_session_and_the_address_has_no_secret()
    {
        var builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.WebHost.UseKestrel(kestrel => kestrel.Listen(System.Net.IPAddress.Loopback, 0));
        await using var neighbour = builder.Build();
        neighbour.MapGet("", (HttpRequest request) => $"cookies: {request.Cookies.Count}");
        await neighbour.StartAsync(TestContext.Current.CancellationToken);

        await using var page = await Open(await CreateLogin("sweeps/first"));
        Assert.Equal($"{Address}/sweeps/first", page.Page.Url);
        await page.Page.GotoAsync(neighbour.Urls.Single());
        await Expect(page.Page.Locator("body")).ToHaveTextAsync("cookies: 0");
        Assert.Equal(0, await page.Page.EvaluateAsync<int>("localStorage.length"));
    }

    [Fact]
    public async Task A_login_works_behind_a_proxy_with_another_port_and_a_path()
    {
        await using var proxy = await RoundRobinProxy.Start(Address);
        await using var page = await Open(await CreateLogin("sweeps/first/0"), board: proxy.Address);
        Assert.Equal($"{proxy.Address}/sweeps/first/0", page.Page.Url);
        await page.Page.WaitForFunctionAsync("() => sample.naturalWidth > 0");
        await page.Page.Locator("#connection.live").WaitForAsync();
        await page.Page.GetByRole(AriaRole.Link, new() { Name = "log", Exact = true }).ClickAsync();
        await page.Page.Locator("pre", new() { HasTextString = "line 0" }).WaitForAsync();
    }

    [Fact]
    public async Task After_a_logout_no_tab_and_no_picture_shows_data()
    {
        await using var page = await Open(await CreateLogin("compare?trials=first/0"));
        var comparison = await page.OpenSecondTab();
        var picture = await page.OpenSecondTab();
        await picture.Go($"{Address}/sweeps/first/0/samples/250");
        await Expect(picture.Page.Locator("img")).ToHaveCountAsync(1);
        await picture.Go($"{Address}/devices");

        await page.Page.GetByRole(AriaRole.Button, new() { Name = "Log out" }).ClickAsync();
        await WaitForLogin(page, comparison, picture);
        await picture.Page.GoBackAsync();
        await WaitForLogin(picture);
        await Expect(picture.Page.Locator("img")).ToHaveCountAsync(0);
    }

    [Fact]
    public async Task An_open_page_ends_with_its_token()
    {
        await using var page = await Open(await CreateLogin("compare?trials=first/0"));
        Cluster.Tokens["other"] = AccessRole.Viewer;
        Cluster.Tokens.Remove("right");
        await WaitForLogin(page);
    }

    [Fact]
    public async Task A_wrong_token_gets_a_message_and_the_right_one_opens_the_view()
    {
        Cluster.Tokens["right"] = AccessRole.Viewer;
        await using var page = await Open("sweeps/fashion-tau?q=failed");
        var token = page.Page.GetByLabel("Token");
        await token.FillAsync("wrong");
        await token.PressAsync("Enter");
        await page.Page.Locator(".refusal", new() { HasTextString = "token is wrong" }).WaitForAsync();
        await token.FillAsync("right");
        await token.PressAsync("Enter");
        await page.Page.Locator("#shown", new() { HasTextString = "of 60" }).WaitForAsync();
    }

    [Fact]
    public async Task A_used_address_opens_its_page_again_only_for_the_browser_that_is_logged_in()
    {
        var login = await CreateLogin("devices");
        await using var page = await Open(login);
        await page.Go($"{Address}/{login}");
        await Expect(page.Page.Locator("h1")).ToHaveTextAsync("Devices");
        await using var stranger = await Open(login);
        await Expect(stranger.Page.Locator(".refusal")).ToContainTextAsync("already used");
    }

    [Fact]
    public async Task A_server_without_tokens_asks_for_none()
    {
        await using var board = await Serve(new ResultsReader(AppContext.BaseDirectory), null, "results");
        await using var page = await Open("login", board: board.Urls.Single());
        await Expect(page.Page.Locator("main")).ToContainTextAsync("divco board");
        await Expect(page.Page.GetByLabel("Token")).ToHaveCountAsync(0);
    }

    /// <summary>Without the click, another site could log the user in as somebody else.</summary>
    [Fact]
    public async Task An_address_that_another_site_opens_logs_in_after_a_click_and_then_its_links_work()
    {
        await using var page = await Open("login");
        await FollowFromChat(await CreateLogin("devices"));
        await page.Page.Locator("body[data-ready] #with-key button").ClickAsync();
        await page.Page.Locator("h1", new() { HasTextString = "Devices" }).WaitForAsync();
        await FollowFromChat("sweeps/fashion-tau/4");
        await page.Page.Locator("h1", new() { HasTextString = "Trial 4" }).WaitForAsync();

        async Task FollowFromChat(string path)
        {
            await page.Page.RouteAsync("http://chat.example/", route =>
                route.FulfillAsync(new() { ContentType = "text/html", Body = $"<a href='{Address}/{path}'>look</a>" })
            );
            await page.Page.GotoAsync("http://chat.example/");
            await page.Page.Locator("a").ClickAsync();
        }
    }

    private static Task WaitForLogin(params OpenPage[] tabs) =>
        Task.WhenAll(tabs.Select(tab => tab.Page.Locator("h1", new() { HasTextString = "Log in" }).WaitForAsync()));

    private async Task<string> CreateLogin(string page)
    {
        Cluster.Tokens["right"] = AccessRole.Viewer;
        return $"{await Sessions.AddressFor("right")}&to={page}";
    }
}
