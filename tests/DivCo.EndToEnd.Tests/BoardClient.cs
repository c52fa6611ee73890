using System.Text.Json;
using System.Web;

namespace DivCo.EndToEnd.Tests;

/// <summary>HTTP clients that log in to the dashboard as its scripts do, and then send their session with each request.</summary>
internal static class BoardClient
{
    private const string Header = "Divco-Session";

    /// <summary>Logs in with an address that divco has printed.</summary>
    public static Task<HttpClient> Open(Uri login) =>
        LogIn(login, "key", HttpUtility.ParseQueryString(login.Query)["key"]!);

    /// <param name="field">Either <c>token</c> or <c>key</c>.</param>
    public static async Task<HttpClient> LogIn(Uri server, string field, string secret)
    {
        var cancel = TestContext.Current.CancellationToken;
        using var stranger = new HttpClient { DefaultRequestHeaders = { { Header, "none" } } };
        using var form = new FormUrlEncodedContent([new(field, secret)]);
        using var answer = await stranger.PostAsync(new Uri(server, "login"), form, cancel);
        var login = await answer.EnsureSuccessStatusCode().Content.ReadFromJsonAsync<JsonElement>(cancel);
        return new() { DefaultRequestHeaders = { { Header, login.GetProperty("session").GetString() } } };
    }
}
