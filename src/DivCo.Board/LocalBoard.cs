using System.Net;
using System.Security.Cryptography;
using System.Text;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Board;

/// <summary>Serves the pages on this machine, for a cluster on other machines or for a results folder.</summary>
public static class LocalBoard
{
    /// <summary>Serves the pages until it's cancelled.</summary>
    /// <param name="results">The folder from which <paramref name="api"/> answers. Empty for a cluster.</param>
    /// <param name="server">The address of that cluster.</param>
    /// <param name="port">0 for any free port.</param>
    /// <param name="allowedHosts">See <see cref="AllowedHosts.Names"/>.</param>
    /// <param name="started">Gets the address that logs a browser in.</param>
    public static async Task RunAsync(
        CallInvoker api,
        string results,
        Uri server,
        int port,
        string? allowedHosts,
        Action<string> started,
        CancellationToken cancel
    )
    {
        var builder = WebApplication.CreateSlimBuilder(
            new WebApplicationOptions { ContentRootPath = AppContext.BaseDirectory }
        );
        builder.Logging.SetMinimumLevel(LogLevel.Warning);
        builder.Logging.AddDefaultLevel("Microsoft.Extensions.Hosting", LogLevel.None); // the caller reports a port that is taken
        builder.WebHost.ConfigureKestrel(kestrel => kestrel.Listen(IPAddress.Loopback, port));

        // Browsers log in with a random secret instead of the user's token, so that other users of this machine can't get the token.
        var secret = AccessToken.Create(RandomNumberGenerator.GetBytes(32));
        var sessions = new Sessions(new TicketsInMemory(TimeProvider.System));
        await using var app = builder.Build();
        app.MapBoard(
            call =>
                CryptographicOperations.FixedTimeEquals(
                    Encoding.UTF8.GetBytes(Login.TokenOf(call) ?? ""),
                    Encoding.UTF8.GetBytes(secret)
                )
                    ? api
                    : throw new RpcException(new Status(StatusCode.Unauthenticated, "not logged in")),
            sessions,
            new()
            {
                Folder = results,
                Server = server,
                AllowedHosts = allowedHosts,
            }
        );
        await app.StartAsync(cancel);
        started($"{app.Urls.Single()}/{await sessions.AddressFor(secret)}");
        await app.WaitForShutdownAsync(cancel);
    }
}
