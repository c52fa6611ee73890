using System.Net.Http.Headers;

namespace DivCo.Cli.Connection;

/// <summary>Gets an address that logs a browser in. It works once, and doesn't contain the user's token.</summary>
internal static class BoardAddress
{
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(20);

    /// <param name="page">The page to open, such as sweeps/fashion-demo. Empty for the start page.</param>
    /// <returns>
    /// The login address. If the server doesn't create one, returns the plain address of the page. The page then explains how to log in.
    /// </returns>
    public static async Task<Uri> CreateAsync(
        Uri server,
        Credentials credentials,
        string page,
        CancellationToken cancel
    )
    {
        var handler = new SocketsHttpHandler { UseProxy = false };
        handler.SslOptions = credentials.CreateTlsOptions() ?? handler.SslOptions;
        using var client = new HttpClient(handler) { Timeout = _timeout };
        using var request = new HttpRequestMessage(HttpMethod.Post, new Uri(server, "login/address"));
        request.Headers.Authorization = credentials.For(server).Token is { } token
            ? new AuthenticationHeaderValue("Bearer", token)
            : null;
        try
        {
            using var answer = await client.SendAsync(request, cancel);
            return answer.IsSuccessStatusCode
                ? new Uri(server, $"{await answer.Content.ReadAsStringAsync(cancel)}&to={page}")
                : new Uri(server, page);
        }
        catch (Exception e) when (e is HttpRequestException or TaskCanceledException && !cancel.IsCancellationRequested)
        {
            return new Uri(server, page);
        }
    }
}
