using System.Diagnostics;
using System.Net;
using System.Net.NetworkInformation;
using System.Net.Sockets;
using DivCo.Formats;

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
        using var browser = new HttpClient();
        Assert.Contains("No sweep yet", await browser.GetStringAsync(address, Cancellation), StringComparison.Ordinal);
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
        Assert.Equal(HttpStatusCode.Unauthorized, (await stranger.GetAsync(address, Cancellation)).StatusCode);

        board.Send(Signal.Terminate);
        await board.WaitForExit();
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
        List<StreamReader> pages = [];
        while (pages.Count < 3)
        {
            pages.Add(
                new StreamReader(
                    await client.GetStreamAsync(
                        new Uri(server.Address, $"sweeps/{sweep.Id}/live?after=0&metrics="),
                        Cancellation
                    )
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
