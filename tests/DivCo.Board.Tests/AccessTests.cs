using System.Net;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Board.Tests;

/// <summary>Access to the board: logins, sessions and host names.</summary>
public sealed class AccessTests : IAsyncLifetime
{
    private readonly FakeTimeProvider _time = new(TimeProvider.System.GetUtcNow());
    private Sessions _sessions = null!;
    private readonly HttpClient _browser = new();
    private FakeCluster _cluster = null!;
    private Microsoft.AspNetCore.Builder.WebApplication _board = null!;
    private Grpc.Net.Client.GrpcChannel _channel = null!;

    public async ValueTask InitializeAsync()
    {
        _cluster = await FakeCluster.Start();
        _cluster.Tokens["right"] = Formats.AccessRole.Viewer;
        _sessions = new Sessions(new TicketsInMemory(_time));
        (_board, _channel) = await BoardInBrowser.Serve(_cluster.Address, _sessions);
        _browser.BaseAddress = new Uri(_board.Urls.Single());
    }

    public async ValueTask DisposeAsync()
    {
        await _board.DisposeAsync();
        _channel.Dispose();
        await _cluster.DisposeAsync();
        _browser.Dispose();
    }

    [Theory]
    [InlineData("evil.example", HttpStatusCode.BadRequest)]
    [InlineData("node7.evil.example", HttpStatusCode.BadRequest)]
    [InlineData("evilnotebooks.example", HttpStatusCode.BadRequest)]
    [InlineData("NODE7:7400", HttpStatusCode.Unauthorized)]
    [InlineData("anna.notebooks.example", HttpStatusCode.Unauthorized)]
    [InlineData("localhost:7400", HttpStatusCode.Unauthorized)]
    [InlineData("[::1]:7400", HttpStatusCode.Unauthorized)]
    public async Task An_unexpected_host_name_is_refused(string host, HttpStatusCode expected)
    {
        using var request = new HttpRequestMessage(HttpMethod.Get, "") { Headers = { Host = host } };
        using var answer = await _browser.SendAsync(request, TestContext.Current.CancellationToken);
        Assert.Equal(expected, answer.StatusCode);
    }

    [Theory]
    [InlineData("!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!")]
    [InlineData("AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAB")]
    public async Task A_malformed_session_or_key_leads_to_the_login(string secret)
    {
        Assert.Equal(HttpStatusCode.Unauthorized, await StatusWith(secret));
        Assert.Null(await LogIn(key: secret));
    }

    [Theory]
    [InlineData("login", "application/json", "{}", HttpStatusCode.BadRequest)]
    [InlineData("login", "multipart/form-data", "token", HttpStatusCode.BadRequest)]
    [InlineData("login", "multipart/form-data; boundary=b", "--b", HttpStatusCode.BadRequest)]
    [InlineData("login", "application/x-www-form-urlencoded; charset=utf-7", "token=%00", HttpStatusCode.BadRequest)]
    [InlineData("login", "application/x-www-form-urlencoded", "token=a%0Ab", HttpStatusCode.Unauthorized)]
    [InlineData("login", "application/x-www-form-urlencoded", "token=%C3%A4", HttpStatusCode.Unauthorized)]
    [InlineData("sweeps/a/extend", "text/plain", "", HttpStatusCode.BadRequest)]
    public async Task A_malformed_form_is_refused(string page, string type, string body, HttpStatusCode expected)
    {
        using var request = new HttpRequestMessage(HttpMethod.Post, page) { Content = new StringContent(body) };
        request.Content.Headers.ContentType = System.Net.Http.Headers.MediaTypeHeaderValue.Parse(type);
        request.Headers.Add(Login.SessionHeader, "none");
        using var answer = await _browser.SendAsync(request, TestContext.Current.CancellationToken);
        Assert.Equal(expected, answer.StatusCode);
    }

    /// <summary>Other websites can send forms and open addresses, but can't add a header.</summary>
    [Theory]
    [InlineData("login")]
    [InlineData("login/address")]
    [InlineData("sweeps/a/stop")]
    public async Task A_form_without_the_header_of_a_session_is_refused(string page)
    {
        using var form = new FormUrlEncodedContent([new("token", "right")]);
        using var answer = await _browser.PostAsync(page, form, TestContext.Current.CancellationToken);
        Assert.Equal(HttpStatusCode.Forbidden, answer.StatusCode);
    }

    [Fact]
    public async Task A_program_gets_an_address_for_its_token_that_lets_in_once()
    {
        using var program = new HttpRequestMessage(HttpMethod.Post, "login/address")
        {
            Headers = { { "Authorization", "Bearer right" } },
        };
        using var answer = await _browser.SendAsync(program, TestContext.Current.CancellationToken);
        var address = await answer.Content.ReadAsStringAsync(TestContext.Current.CancellationToken);

        // The preview of a link doesn't use its key up.
        await _browser.GetStringAsync(address, TestContext.Current.CancellationToken);
        Assert.Equal(HttpStatusCode.OK, await StatusWith((await LogIn(key: address.Split('=')[1]))!.Session));
        Assert.Null(await LogIn(key: address.Split('=')[1]));
    }

    [Theory]
    [InlineData("sweeps/x?q=tau:0.3..", "./sweeps/x?q=tau:0.3..")]
    [InlineData("//evil.example", "./")]
    [InlineData("https://evil.example", "./")]
    [InlineData("\\\\evil.example", "./")]
    [InlineData("x\r\ny", "./")]
    public async Task After_the_login_comes_the_page_that_was_asked_for(string asked, string next) =>
        Assert.Equal(next, (await LogIn("right", to: asked))!.Next);

    [Fact]
    public async Task A_session_is_no_token_and_no_key()
    {
        var session = (await LogIn("right"))!.Session;
        Assert.Null(await LogIn(token: session));
        Assert.Null(await LogIn(key: session));
        using var address = await Post("login/address", session);
        Assert.Equal(HttpStatusCode.Unauthorized, address.StatusCode);
        Assert.Equal(HttpStatusCode.Unauthorized, await StatusWith(await CreateKey()));
    }

    [Fact]
    public async Task Logging_out_ends_the_session_for_whoever_copied_it_too()
    {
        var session = (await LogIn("right"))!.Session;
        Assert.Equal(HttpStatusCode.OK, await StatusWith(session));
        using var _ = await Post("logout", session);
        Assert.Equal(HttpStatusCode.Unauthorized, await StatusWith(session));
    }

    [Fact]
    public async Task A_session_ends_a_day_after_its_last_use_and_a_week_after_its_begin()
    {
        var idle = (await LogIn("right"))!.Session;
        var used = (await LogIn("right"))!.Session;
        for (var hour = 0; hour < 7 * 24; hour += 23)
        {
            Assert.Equal(HttpStatusCode.OK, await StatusWith(used));
            _time.Advance(TimeSpan.FromHours(23));
            if (hour > 0)
            {
                Assert.Equal(HttpStatusCode.Unauthorized, await StatusWith(idle));
            }
        }

        Assert.Equal(HttpStatusCode.Unauthorized, await StatusWith(used));
    }

    [Fact]
    public async Task A_key_in_an_address_lets_nobody_in_after_ten_minutes()
    {
        var key = await CreateKey();
        _time.Advance(TimeSpan.FromMinutes(10));
        Assert.Null(await LogIn(key: key));
    }

    [Fact]
    public async Task A_login_begins_a_new_session_and_ends_the_one_that_the_browser_had()
    {
        var first = (await LogIn("right"))!.Session;
        var second = (await LogIn(key: await CreateKey(), session: first))!.Session;
        Assert.Equal(HttpStatusCode.Unauthorized, await StatusWith(first));
        Assert.Equal(HttpStatusCode.OK, await StatusWith(second));
    }

    [Fact]
    public async Task A_form_of_a_megabyte_is_refused()
    {
        using var answer = await Post("login", "none", [new("token", new string('x', 1 << 20))]);
        Assert.Equal(HttpStatusCode.RequestEntityTooLarge, answer.StatusCode);
    }

    private async Task<string> CreateKey() => (await _sessions.AddressFor("right")).Split('=')[1];

    private async Task<HttpStatusCode> StatusWith(string session)
    {
        using var request = new HttpRequestMessage(HttpMethod.Get, "")
        {
            Headers = { { Login.SessionHeader, session } },
        };
        using var page = await _browser.SendAsync(request, TestContext.Current.CancellationToken);
        return page.StatusCode;
    }

    private async Task<HttpResponseMessage> Post(
        string page,
        string session,
        KeyValuePair<string, string>[]? form = null
    )
    {
        using var request = new HttpRequestMessage(HttpMethod.Post, page)
        {
            Content = new FormUrlEncodedContent(form ?? []),
            Headers = { { Login.SessionHeader, session } },
        };
        return await _browser.SendAsync(request, TestContext.Current.CancellationToken);
    }

    /// <returns>Null if the login is refused.</returns>
    private async Task<Entry?> LogIn(string token = "", string key = "", string to = "", string session = "none")
    {
        using var answer = await Post("login", session, [new("token", token), new("to", to), new("key", key)]);
        return answer.StatusCode == HttpStatusCode.Unauthorized
            ? null
            : await answer.Content.ReadFromJsonAsync<Entry>(TestContext.Current.CancellationToken);
    }

    private sealed record Entry(string Session, string Next);
}
