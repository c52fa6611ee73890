using DivCo.Board.Pages;
using Grpc.Core;
using Grpc.Core.Interceptors;

namespace DivCo.Board;

/// <summary>Finds out which user makes a request. Programs send the user's token, and the pages' scripts send the secret of a session.</summary>
/// <remarks>The secret is no cookie, because browsers send cookies to every port of a host, where other users' servers may listen.</remarks>
public static class Login
{
    /// <summary>The header with a session's secret. <c>session.js</c> sends it with every request, also without a session.</summary>
    internal const string SessionHeader = "Divco-Session";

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
        call.Items[_token] = FindBearer(call.Request) ?? await SessionsOf(call).Find(FindSecret(call.Request));

    /// <summary>Returns whether the browser has a valid session. The page then shows a logout button.</summary>
    internal static bool HasSession(HttpContext call) => TokenOf(call) is not null && FindBearer(call.Request) is null;

    /// <summary>Returns whether a request comes from a program or from a script of this board. Other websites can't add these headers.</summary>
    internal static bool IsFromHere(HttpRequest request) =>
        FindBearer(request) is not null || FindSecret(request) is not null;

    /// <summary>Returns whether a browser opens an address that needs a session. It can't add the session's header to that request.</summary>
    internal static bool IsNavigation(HttpRequest request) =>
        !IsFromHere(request)
        && request.Path != "/login"
        && request.Headers.Accept.ToString().Contains("text/html", StringComparison.Ordinal);

    internal static void MapLogin(this IEndpointRouteBuilder board)
    {
        board.MapGet("login", (HttpContext call, string? key, string to = "") => Html.Page<LoginPage>(
                call,
                new
                {
                    Key = key,
                    To = to,
                    NeedsClick = IsFromElsewhere(call.Request),
                }
            ));
        board.MapPost("login", LogIn);

        // Programs such as divco call this to get a login address, which they can print without revealing the token.
        board.MapPost("login/address", async (HttpContext call, Api cluster) =>
        {
            await cluster.ListDevicesAsync();
            return FindBearer(call.Request) is { } token
                ? Results.Text(await SessionsOf(call).AddressFor(token))
                : Results.Unauthorized();
        });
        board.MapPost("logout", async (HttpContext call) =>
        {
            await SessionsOf(call).End(FindSecret(call.Request));
            call.Response.StatusCode = StatusCodes.Status204NoContent;
        });
    }

    /// <summary>Starts a session for a token or a login key. Answers with its secret, and with the page to open.</summary>
    private static async Task<IResult> LogIn(HttpContext call, Api cluster)
    {
        var form = await Routes.ReadForm(call);
        var next = IsWithinBoard(form["to"].ToString()) ? $"./{form["to"]}" : "./";
        if (form["key"].ToString() is { Length: > 0 } key)
        {
            if (await SessionsOf(call).Redeem(key) is { } redeemed)
            {
                return await StartSession(call, redeemed, next);
            }

            // Users click a printed address again to get back to their sweep.
            return HasSession(call)
                ? Results.Json(new { session = FindSecret(call.Request), next })
                : await Refuse(
                    call,
                    $"This login address was already used, or is older than {Ticket.KeyAge.TotalMinutes:0} minutes."
                );
        }

        var token = form["token"].ToString().Trim();
        call.Items[_token] = token;
        try
        {
            await cluster.ListDevicesAsync();
            return await StartSession(call, token, next);
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.Unauthenticated)
        {
            return await Refuse(
                call,
                "This token is wrong, or has expired. Check it, or ask the operator for a new one."
            );
        }
    }

    private static Task<IResult> Refuse(HttpContext call, string reason) =>
        Html.Page<MessagePage>(call, new { Title = "Not logged in", Text = reason }, StatusCodes.Status401Unauthorized);

    /// <summary>Returns whether a page of another site, or of another port on this machine, caused the request.</summary>
    private static bool IsFromElsewhere(HttpRequest request) =>
        request.Headers["Sec-Fetch-Site"].ToString() is "cross-site" or "same-site";

    private static string? FindBearer(HttpRequest request) =>
        request.Headers.Authorization.ToString() is var header
        && header.StartsWith("Bearer ", StringComparison.OrdinalIgnoreCase)
            ? header["Bearer ".Length..].Trim()
            : null;

    private static string? FindSecret(HttpRequest request) => request.Headers[SessionHeader];

    private static async Task<IResult> StartSession(HttpContext call, string token, string next)
    {
        await SessionsOf(call).End(FindSecret(call.Request));
        return Results.Json(new { session = await SessionsOf(call).Begin(token), next });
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
}
