using System.Text.Encodings.Web;
using DivCo.Board.Pages;
using Grpc.Core;
using Grpc.Core.Interceptors;

namespace DivCo.Board;

/// <summary>Finds out which user makes a request. Programs send the user's token, and browsers send the cookie of a session.</summary>
public static class Login
{
    private const int MaxToken = 256;

    private static readonly object _token = new();

    /// <summary>Returns the token of the user who makes a request. Null if there is none.</summary>
    public static string? TokenOf(HttpContext call)
    {
        return call.Items[_token] as string;
    }

    /// <summary>
    /// Returns an API client that sends the token of the user who makes a request. If the user has no token, returns the same client.
    /// </summary>
    public static CallInvoker AsUser(HttpContext call, CallInvoker api) =>
        TokenOf(call) is { } token ? api.WithToken(token) : api;

    /// <summary>Returns an API client that adds a token to the headers of every call.</summary>
    public static CallInvoker WithToken(this CallInvoker api, string token) =>
        api.Intercept(headers =>
        {
            if (token.Length > MaxToken || token.Any(letter => letter is < ' ' or > '~'))
            {
                var reason = $"A token has at most {MaxToken} printable ASCII characters.";
                throw new RpcException(new Status(StatusCode.Unauthenticated, reason));
            }

            headers.Add("authorization", $"Bearer {token}");
            return headers;
        });

    /// <summary>
    /// Finds the token of the user who makes a request, and keeps it for <see cref="TokenOf"/>. Event streams call this again before each update, so
    /// that they end when the session ends.
    /// </summary>
    internal static async Task Identify(HttpContext call) =>
        call.Items[_token] = HeaderOf(call.Request)
            ?? await SessionsOf(call).Find(call.Request.Cookies[CookieOf(call)]);

    /// <summary>Returns whether the browser has a session cookie. The page then shows a logout button.</summary>
    internal static bool HasSession(HttpContext call) => call.Request.Cookies.ContainsKey(CookieOf(call));

    internal static void MapLogin(this IEndpointRouteBuilder board)
    {
        board.MapGet("login", async (HttpContext call, string? key, string to = "") =>
            key is not null && IsFromElsewhere(call.Request)
                ? await Html.Page<LoginPage>(call, new { Key = key, To = to })
                : await Redeem(call, key, to)
        );
        board.MapPost("login", async (HttpContext call) =>
        {
            var form = await Routes.ReadForm(call);
            var token = form["token"].ToString().Trim();
            var to = form["to"].ToString();
            if (form["key"].ToString() is { Length: > 0 } key)
            {
                return await Redeem(call, key, to);
            }

            call.Items[_token] = token;
            try
            {
                await (await Api.BindAsync(call))!.ListDevicesAsync();
                return await StartSession(call, token, to);
            }
            catch (RpcException e) when (e.StatusCode == StatusCode.Unauthenticated)
            {
                return await ShowLoginPage(call, e.Status.Detail, to);
            }
        });
        // Programs such as divco call this to get a login address, which they can print without revealing the token.
        board.MapPost("login/address", async (HttpContext call, Api cluster) =>
        {
            await cluster.ListDevicesAsync();
            return HeaderOf(call.Request) is { } token
                ? Results.Text(await SessionsOf(call).AddressFor(token))
                : Results.Unauthorized();
        });
        board.MapPost("logout", async (HttpContext call) =>
        {
            await SessionsOf(call).End(call.Request.Cookies[CookieOf(call)]);
            call.Response.Cookies.Delete(CookieOf(call), CookieFor(call));
            return Results.Redirect("./");
        });
    }

    /// <summary>
    /// Shows the login page. After a click on another site, browsers don't send the session's cookie, so the user may already be logged in. Then
    /// reloads the page instead.
    /// </summary>
    /// <param name="to">The page to open after the login, relative to the board's root.</param>
    internal static async Task<IResult> ShowLoginPage(HttpContext call, string reason, string to) =>
        IsFollowedLink(call.Request)
            ? ReloadPage(call.Request)
            : await Html.Page<LoginPage>(call, new { Reason = reason, To = to }, StatusCodes.Status401Unauthorized);

    /// <summary>Returns whether the user clicked a link on another site, such as a chat. Browsers then don't send the session's cookie.</summary>
    private static bool IsFollowedLink(HttpRequest request) =>
        HttpMethods.IsGet(request.Method)
        && IsFromElsewhere(request)
        && request.Headers["Sec-Fetch-Mode"] == "navigate";

    /// <summary>Makes the browser open the same address again. This time, the request comes from the board itself, so the browser sends the cookie.</summary>
    private static IResult ReloadPage(HttpRequest request)
    {
        var path = request.Path.ToUriComponent();
        var address = $".{path[path.LastIndexOf('/')..]}{request.QueryString}";
        request.HttpContext.Response.Headers.CacheControl = "no-store";
        return Results.Content(
            $"""<!DOCTYPE html><title>DivCo</title><meta http-equiv="refresh" content="0; url={HtmlEncoder.Default.Encode(address)}">""",
            "text/html; charset=utf-8"
        );
    }

    /// <summary>
    /// Returns whether a request comes from a page of this board or from a program, and not from another website. Browsers name the site that a form
    /// was sent from. A request with an authorization header comes from a program, because browsers don't add this header.
    /// </summary>
    internal static bool IsFromHere(HttpRequest request) =>
        HeaderOf(request) is not null
        || Uri.TryCreate(request.Headers.Origin, UriKind.Absolute, out var origin)
            && Uri.TryCreate($"{origin.Scheme}://{request.Host}", UriKind.Absolute, out var here)
            && origin.Authority == here.Authority;

    /// <summary>Returns whether a page of another site, or of another port on this machine, caused the request.</summary>
    private static bool IsFromElsewhere(HttpRequest request) =>
        request.Headers["Sec-Fetch-Site"].ToString() is "cross-site" or "same-site";

    private static string? HeaderOf(HttpRequest request) =>
        request.Headers.Authorization.ToString() is var header
        && header.StartsWith("Bearer ", StringComparison.OrdinalIgnoreCase)
            ? header["Bearer ".Length..].Trim()
            : null;

    private static async Task<IResult> Redeem(HttpContext call, string? key, string to) =>
        await SessionsOf(call).Redeem(key) is { } token
            ? await StartSession(call, token, to)
            : await ShowLoginPage(
                call,
                $"This login address was already used, or is older than {Ticket.KeyAge.TotalMinutes:0} minutes. To get a new one, run: divco board",
                to
            );

    private static async Task<IResult> StartSession(HttpContext call, string token, string to)
    {
        // Never reuse the old session, because an attacker may have put its cookie into the browser.
        await SessionsOf(call).End(call.Request.Cookies[CookieOf(call)]);
        call.Response.Cookies.Append(CookieOf(call), await SessionsOf(call).Begin(token), CookieFor(call));
        return Results.Redirect(IsWithinBoard(to) ? "./" + to : "./");
    }

    /// <summary>
    /// Returns whether "./" plus this text is an address on the board, and not on another site. Backslashes aren't allowed, because browsers treat them
    /// like slashes.
    /// </summary>
    private static bool IsWithinBoard(string to) =>
        !to.StartsWith('/')
        && !to.Contains("://", StringComparison.Ordinal)
        && to.All(letter => letter is > ' ' and <= '~' and not '\\');

    private static Sessions SessionsOf(HttpContext call) =>
        call.GetEndpoint()!.Metadata.GetRequiredMetadata<Sessions>();

    private static CookieOptions CookieFor(HttpContext call) =>
        new()
        {
            HttpOnly = true,
            Secure = call.Request.IsHttps,
            SameSite = SameSiteMode.Strict,
            MaxAge = Ticket.SessionAge,
            Path = "/",
        };

    /// <summary>
    /// Returns the name of the session's cookie. It contains the port, because several boards on one host need different cookies, and browsers send each
    /// cookie to all ports. With TLS, the prefix __Host- makes browsers accept this cookie only from this host.
    /// </summary>
    private static string CookieOf(HttpContext call) =>
        $"{(call.Request.IsHttps ? "__Host-" : "")}divco-{call.Request.Host.Port ?? 0}";
}
