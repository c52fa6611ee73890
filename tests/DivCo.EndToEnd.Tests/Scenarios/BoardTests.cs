using System.Diagnostics;
using System.Net;
using System.Net.NetworkInformation;
using System.Net.Sockets;
using DivCo.EndToEnd.Tests.Processes;
using DivCo.Formats;
using Microsoft.Playwright;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>
/// The command <c>divco board</c>, which shows a remote cluster in a browser on the user's
/// machine. The cluster uses TLS and tokens, and the user has a certificate and a token.
/// </summary>
public sealed class BoardTests
{
    private static CancellationToken Cancellation => TestContext.Current.CancellationToken;

    [Fact]
    public async Task Divco_board_shows_a_cluster_elsewhere_to_one_browser_of_this_machine()
    {
        var elsewhere = NetworkInterface
            .GetAllNetworkInterfaces()
            .SelectMany(network => network.GetIPProperties().UnicastAddresses)
            .Select(address => address.Address)
            .FirstOrDefault(address =>
                address.AddressFamily == AddressFamily.InterNetwork && !IPAddress.IsLoopback(address)
            )
            ?.ToString();
        Assert.SkipWhen(elsewhere is null, "this machine has only loopback addresses");
        await using var scenario = new Scenario();
        var tls = await scenario.Secure("viewer", elsewhere!);
        var server = await scenario.Server(
            "north",
            options: ["--tls", tls, "--tokens", scenario.TokenFile(), "--listen", elsewhere!]
        );
        Assert.Equal(
            $"https://{elsewhere}",
            server.Address.GetLeftPart(UriPartial.Authority)[..^$":{server.Address.Port}".Length]
        );

        var board = scenario.Divco("board", "--server", $"{server.Address}");
        var address = new Uri(await board.WaitForLine("/login?key="));
        Assert.True(address.IsLoopback);
        using var browser = await BoardClient.Open(address);
        Assert.Mentions(await browser.GetStringAsync(new Uri(address, "/"), Cancellation), "No sweep yet");
        Assert.Contains(
            "north",
            await browser.GetStringAsync(new Uri(address, "devices"), Cancellation),
            StringComparison.Ordinal
        );

        // The login link works only once, so neither another user of this machine nor a second browser can log in with it.
        using var stranger = new HttpClient();
        Assert.Equal(
            HttpStatusCode.Unauthorized,
            (await stranger.GetAsync(new Uri(address, "devices"), Cancellation)).StatusCode
        );
        var refusal = await Assert.ThrowsAsync<HttpRequestException>(() => BoardClient.Open(address));
        Assert.Equal(HttpStatusCode.Unauthorized, refusal.StatusCode);

        board.Send(Signal.Terminate);
        await board.WaitForExit();
    }

    /// <summary>The port stands for a load balancer, which leads to the second gateway once the first one is gone.</summary>
    [Fact]
    [Trait("speed", "long")]
    public async Task A_browser_logs_in_over_https_through_two_gateways_that_share_a_redis()
    {
        Redis.SkipIfMissing();
        await using var scenario = new Scenario();
        var redis = await Redis.Start(scenario);
        var tls = await scenario.Secure("submitter");
        string[] shared = ["--redis", redis.Endpoints, "--devices", "sim:1", "--tls", tls];
        string[] gateway = ["--role", "gateway", "--tokens", scenario.TokenFile(), .. shared];
        await scenario.Server("silo", options: ["--role", "silo", .. shared]);
        var first = await scenario.Server("first", options: gateway);
        var second = await scenario.Server("second", options: gateway);
        using var balancer = new PortForward(first.Address);
        using var playwright = await Playwright.CreateAsync();
        await using var browser = await SystemChromium.Launch(playwright);
        var page = await browser.NewPageAsync(new() { IgnoreHTTPSErrors = true });
        page.SetDefaultTimeout(120_000);

        await page.GotoAsync(balancer.Address.Replace("http:", "https:", StringComparison.Ordinal));
        await page.GetByLabel("Token").FillAsync(scenario.Identity!.Token);
        await page.GetByLabel("Token").PressAsync("Enter");
        await page.Locator("#connection.live").WaitForAsync();

        balancer.Target = second.Address;
        await first.Kill();
        await scenario.Submit(Specs.Tiny(), "--id", "later");
        await page.GetByRole(AriaRole.Link, new() { Name = "later" }).ClickAsync();
        await page.Locator("#table tbody a").First.WaitForAsync();
        Assert.Empty(await page.Context.CookiesAsync());

        await page.GetByRole(AriaRole.Button, new() { Name = "Log out" }).ClickAsync();
        await page.GetByLabel("Token").WaitForAsync();
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Run_and_board_take_a_port_and_host_names()
    {
        await using var scenario = new Scenario();
        var port = FreePorts.Take();
        string[] page = ["--results", scenario.Results, "--port", $"{port}", "--allowed-hosts", "hub.example"];
        var spec = scenario.Write("sweep.yaml", Specs.Tiny());
        var run = scenario.Divco(["run", spec, "--devices", "cpu:2", .. page]);
        await CheckPage(run, $"http://127.0.0.1:{port}/sweeps/");
        await CheckPage(scenario.Divco(["board", .. page]), $"http://127.0.0.1:{port}/login");

        async Task CheckPage(DivcoProcess command, string address)
        {
            await command.WaitForLine(address, Deadline.Training);
            Assert.Equal(HttpStatusCode.Unauthorized, await Open("hub.example"));
            Assert.Equal(HttpStatusCode.BadRequest, await Open("evil.example"));
            command.Send(Signal.Terminate);
            await command.WaitForExit(Deadline.Training);
        }

        async Task<HttpStatusCode> Open(string host)
        {
            using var browser = new HttpClient { DefaultRequestHeaders = { Host = host } };
            return (await browser.GetAsync(new Uri($"http://127.0.0.1:{port}"), Cancellation)).StatusCode;
        }
    }

    /// <summary>Needs an idle machine. On a busy one, every server takes longer to exit, with or without open pages.</summary>
    [Fact(Explicit = true)]
    public async Task A_server_with_open_pages_ends_within_three_seconds()
    {
        await using var scenario = new Scenario();
        var server = await scenario.Server("only", devices: 2);
        var sweep = await scenario.Submit(Specs.Tiny());
        await sweep.WaitForSuccess();
        using var client = new HttpClient(new KeyBearer(LocalKey.Find(server.Address)));
        client.DefaultRequestHeaders.Add("Accept", "text/event-stream");
        List<StreamReader> pages = [];
        while (pages.Count < 3)
        {
            pages.Add(
                new StreamReader(
                    await client.GetStreamAsync(new Uri(server.Address, $"sweeps/{sweep.Id}"), Cancellation)
                )
            );
            while (await pages[^1].ReadLineAsync(Cancellation) != "event: alive") { }
        }

        var began = Stopwatch.GetTimestamp();
        await server.Stop();
        var time = Stopwatch.GetElapsedTime(began);
        pages.ForEach(page => page.Dispose());
        TestContext.Current.TestOutputHelper!.WriteLine($"{time.TotalSeconds:0.0} s");
        Assert.InRange(time.TotalSeconds, 0, 3);
    }
}
