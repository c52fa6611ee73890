using System.Net;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Board.Tests;

/// <summary>Access to the board: logins, sessions and host names.</summary>
public sealed class AccessTests : IAsyncLifetime
{
    private readonly FakeTimeProvider _time = new(TimeProvider.System.GetUtcNow());
    private Sessions _sessions = null!;
    private readonly HttpClient _browser = new(
        new SocketsHttpHandler { AllowAutoRedirect = false, UseCookies = false }
    );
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
    public async Task A_malformed_cookie_or_key_leads_to_the_login(string secret)
    {
        using var request = new HttpRequestMessage(HttpMethod.Get, "");
        request.Headers.Add("Cookie", $"divco-{_browser.BaseAddress!.Port}={secret}");
        using var cookie = await _browser.SendAsync(request, TestContext.Current.CancellationToken);
        using var key = await _browser.GetAsync($"login?key={secret}", TestContext.Current.CancellationToken);
        Assert.Equal((HttpStatusCode.Unauthorized, HttpStatusCode.Unauthorized), (cookie.StatusCode, key.StatusCode));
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
        request.Headers.Add("Origin", _browser.BaseAddress!.GetLeftPart(UriPartial.Authority));
        using var answer = await _browser.SendAsync(request, TestContext.Current.CancellationToken);
        Assert.Equal(expected, answer.StatusCode);
    }

    [Theory]
    [InlineData("right", null, HttpStatusCode.Found)]
    [InlineData("wrong", null, HttpStatusCode.Unauthorized)]
    [InlineData("right", "https://evil.example", HttpStatusCode.Forbidden)]
    public async Task A_token_is_kept_out_of_reach_of_scripts(string token, string? origin, HttpStatusCode expected)
    {
        using var answer = await LogIn(token, origin ?? _browser.BaseAddress!.GetLeftPart(UriPartial.Authority));
        Assert.Equal(expected, answer.StatusCode);
        if (expected != HttpStatusCode.Found)
        {
            Assert.False(answer.Headers.Contains("Set-Cookie"));
            return;
        }

        var cookie = Assert.Single(answer.Headers.GetValues("Set-Cookie"));
        Assert.Contains("httponly", cookie, StringComparison.OrdinalIgnoreCase);
        using var request = new HttpRequestMessage(HttpMethod.Get, "")
        {
            Headers = { { "Cookie", cookie.Split(';')[0] } },
        };
        using var page = await _browser.SendAsync(request, TestContext.Current.CancellationToken);
        Assert.Equal(HttpStatusCode.OK, page.StatusCode);
    }

    [Fact]
    public async Task A_key_in_an_address_lets_in_once()
    {
        var address = await _sessions.AddressFor("right");
        using var first = await _browser.GetAsync(address, TestContext.Current.CancellationToken);
        using var second = await _browser.GetAsync(address, TestContext.Current.CancellationToken);
        Assert.True(first.Headers.Contains("Set-Cookie"));
        Assert.Equal(HttpStatusCode.Unauthorized, second.StatusCode);
        Assert.False(second.Headers.Contains("Set-Cookie"));
    }

    [Fact]
    public async Task A_program_gets_an_address_for_its_token_and_a_browser_without_one_does_not()
    {
        using var program = new HttpRequestMessage(HttpMethod.Post, "login/address")
        {
            Headers = { { "Authorization", "Bearer right" } },
        };
        using var answer = await _browser.SendAsync(program, TestContext.Current.CancellationToken);
        var address = await answer.Content.ReadAsStringAsync(TestContext.Current.CancellationToken);
        using var entered = await _browser.GetAsync($"{address}&to=devices", TestContext.Current.CancellationToken);
        Assert.Equal("./devices", entered.Headers.Location!.OriginalString);

        using var stranger = await _browser.PostAsync("login/address", null, TestContext.Current.CancellationToken);
        Assert.Equal(HttpStatusCode.Forbidden, stranger.StatusCode);
    }

    /// <summary>Behind a load balancer, each request of a browser may reach a different gateway.</summary>
    [Fact]
    public async Task Who_logged_in_at_one_gateway_is_known_to_the_others()
    {
        var (other, channel) = await BoardInBrowser.Serve(_cluster.Address, _sessions);
        await using var _ = other;
        using var __ = channel;
        using var answer = await LogIn("right", _browser.BaseAddress!.GetLeftPart(UriPartial.Authority));
        using var request = new HttpRequestMessage(HttpMethod.Get, other.Urls.Single())
        {
            Headers =
            {
                { "Cookie", answer.Headers.GetValues("Set-Cookie").Single().Split(';')[0] },
                { "Host", _browser.BaseAddress.Authority },
            },
        };
        using var page = await _browser.SendAsync(request, TestContext.Current.CancellationToken);
        Assert.Equal(HttpStatusCode.OK, page.StatusCode);
    }

    [Theory]
    [InlineData("sweeps/x?q=tau:0.3..", "./sweeps/x?q=tau:0.3..")]
    [InlineData("//evil.example", "./")]
    [InlineData("https://evil.example", "./")]
    [InlineData("\\\\evil.example", "./")]
    [InlineData("x\r\nSet-Cookie: a=b", "./")]
    public async Task After_the_login_comes_the_page_that_was_asked_for(string asked, string next)
    {
        using var answer = await LogIn("right", _browser.BaseAddress!.GetLeftPart(UriPartial.Authority), asked);
        Assert.Equal(next, answer.Headers.Location!.OriginalString);
    }

    /// <summary>Browsers send a host's cookies to all its ports, so another user's server on the same machine can read them.</summary>
    [Fact]
    public async Task The_cookie_is_a_session_of_the_board_and_no_token()
    {
        using var answer = await LogIn("right", Origin);
        var cookie = answer.Headers.GetValues("Set-Cookie").Single();
        var value = cookie.Split(';')[0].Split('=', 2)[1];
        Assert.DoesNotContain("right", cookie, StringComparison.Ordinal);
        Assert.Contains("samesite=strict", cookie, StringComparison.OrdinalIgnoreCase);

        // The cookie's value isn't accepted as a token, neither for a page nor for a new login address.
        using var page = new HttpRequestMessage(HttpMethod.Get, "")
        {
            Headers = { { "Authorization", $"Bearer {value}" } },
        };
        using var refused = await _browser.SendAsync(page, TestContext.Current.CancellationToken);
        Assert.Equal(HttpStatusCode.Unauthorized, refused.StatusCode);
        using var program = new HttpRequestMessage(HttpMethod.Post, "login/address")
        {
            Headers = { { "Cookie", cookie.Split(';')[0] }, { "Origin", Origin } },
        };
        using var address = await _browser.SendAsync(program, TestContext.Current.CancellationToken);
        Assert.Equal(HttpStatusCode.Unauthorized, address.StatusCode);
    }

    [Fact]
    public async Task Logging_out_ends_the_session_for_whoever_copied_the_cookie_too()
    {
        using var answer = await LogIn("right", Origin);
        var cookie = answer.Headers.GetValues("Set-Cookie").Single().Split(';')[0];
        Assert.Equal(HttpStatusCode.OK, await StatusWith(cookie));
        using var logout = new HttpRequestMessage(HttpMethod.Post, "logout")
        {
            Headers = { { "Cookie", cookie }, { "Origin", Origin } },
        };
        using var _ = await _browser.SendAsync(logout, TestContext.Current.CancellationToken);
        Assert.Equal(HttpStatusCode.Unauthorized, await StatusWith(cookie));
    }

    [Fact]
    public async Task A_session_ends_a_day_after_its_last_use_and_a_week_after_its_begin()
    {
        using var idle = await LogIn("right", Origin);
        using var used = await LogIn("right", Origin);
        var idleCookie = CookieOf(idle);
        var usedCookie = CookieOf(used);
        for (var hour = 0; hour < 7 * 24; hour += 23)
        {
            Assert.Equal(HttpStatusCode.OK, await StatusWith(usedCookie));
            _time.Advance(TimeSpan.FromHours(23));
        }

        Assert.Equal(HttpStatusCode.Unauthorized, await StatusWith(usedCookie));
        Assert.Equal(HttpStatusCode.Unauthorized, await StatusWith(idleCookie));
    }

    [Fact]
    public async Task A_key_in_an_address_lets_nobody_in_after_ten_minutes()
    {
        var address = await _sessions.AddressFor("right");
        _time.Advance(TimeSpan.FromMinutes(10));
        using var late = await _browser.GetAsync(address, TestContext.Current.CancellationToken);
        Assert.Equal(HttpStatusCode.Unauthorized, late.StatusCode);
        Assert.False(late.Headers.Contains("Set-Cookie"));
    }

    /// <summary>If a session could start another one, a thief could renew a stolen session forever.</summary>
    [Fact]
    public async Task A_session_cannot_start_another_one_and_a_key_is_not_a_session()
    {
        using var answer = await LogIn("right", Origin);
        var name = CookieOf(answer).Split('=')[0];
        var secret = CookieOf(answer).Split('=')[1];
        using var entered = await _browser.GetAsync($"login?key={secret}", TestContext.Current.CancellationToken);
        Assert.Equal(HttpStatusCode.Unauthorized, entered.StatusCode);

        var key = (await _sessions.AddressFor("right")).Split('=')[1];
        Assert.Equal(HttpStatusCode.Unauthorized, await StatusWith($"{name}={key}"));
    }

    [Fact]
    public async Task A_login_begins_a_new_session_and_ends_the_one_that_the_browser_had()
    {
        using var first = await LogIn("right", Origin);
        using var request = new HttpRequestMessage(HttpMethod.Get, await _sessions.AddressFor("right"))
        {
            Headers = { { "Cookie", CookieOf(first) } },
        };
        using var second = await _browser.SendAsync(request, TestContext.Current.CancellationToken);
        Assert.NotEqual(CookieOf(first), CookieOf(second));
        Assert.Equal(HttpStatusCode.Unauthorized, await StatusWith(CookieOf(first)));
        Assert.Equal(HttpStatusCode.OK, await StatusWith(CookieOf(second)));
    }

    /// <summary>Without the click, another site could log the user in as somebody else.</summary>
    [Fact]
    public async Task An_address_that_another_site_opened_logs_in_only_after_a_click()
    {
        var address = await _sessions.AddressFor("right");
        using var request = new HttpRequestMessage(HttpMethod.Get, address)
        {
            Headers = { { "Sec-Fetch-Site", "cross-site" } },
        };
        using var asked = await _browser.SendAsync(request, TestContext.Current.CancellationToken);
        Assert.False(asked.Headers.Contains("Set-Cookie"));
        using var entered = await LogIn("", Origin, key: address.Split('=')[1]);
        Assert.Equal(HttpStatusCode.OK, await StatusWith(CookieOf(entered)));
    }

    [Fact]
    public async Task A_form_of_a_megabyte_is_refused()
    {
        using var answer = await LogIn(new string('x', 1 << 20), Origin);
        Assert.Equal(HttpStatusCode.RequestEntityTooLarge, answer.StatusCode);
    }

    private static string CookieOf(HttpResponseMessage answer) =>
        answer.Headers.GetValues("Set-Cookie").Single().Split(';')[0];

    private string Origin => _browser.BaseAddress!.GetLeftPart(UriPartial.Authority);

    private async Task<HttpStatusCode> StatusWith(string cookie)
    {
        using var request = new HttpRequestMessage(HttpMethod.Get, "") { Headers = { { "Cookie", cookie } } };
        using var page = await _browser.SendAsync(request, TestContext.Current.CancellationToken);
        return page.StatusCode;
    }

    private async Task<HttpResponseMessage> LogIn(string token, string origin, string to = "", string key = "")
    {
        using var request = new HttpRequestMessage(HttpMethod.Post, "login")
        {
            Content = new FormUrlEncodedContent([new("token", token), new("to", to), new("key", key)]),
            Headers = { { "Origin", origin } },
        };
        return await _browser.SendAsync(request, TestContext.Current.CancellationToken);
    }
}
