using System.Net;
using DivCo.Board;
using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Formats;
using Grpc.Core;
using Grpc.Net.Client;
using Orleans.Concurrency;

namespace DivCo.Cluster.Server;

/// <summary>
/// The board: web pages that show the sweeps, served at the API's port. The board calls the API like any client, with the token of the
/// logged-in user.
/// </summary>
internal static class BoardHosting
{
    public static void UseBoard(this WebApplication app, ServerOptions options, ServerCertificates? certificates)
    {
        var handler = new SocketsHttpHandler { UseProxy = false, EnableMultipleHttp2Connections = true };
        if (certificates is not null)
        {
            // The server connects to itself. Its certificate might not contain the address that it connects to, so compare the certificate's hash
            // instead of the address.
            handler.SslOptions.RemoteCertificateValidationCallback = (_, shown, _, _) =>
                shown?.GetCertHashString() == certificates.Api.GetCertHashString();
        }

        var channel = GrpcChannel.ForAddress(
            options.ApiAddress,
            new GrpcChannelOptions
            {
                HttpHandler = handler,
                DisposeHttpClient = true,
                MaxReceiveMessageSize = SweepLimits.MaxBytes,
            }
        );
        app.Lifetime.ApplicationStopped.Register(channel.Dispose);
        var api = channel.CreateCallInvoker();
        var sessions = new Sessions(new BoardSessions(app.Services.GetRequiredService<IGrainFactory>()));
        if (IPAddress.IsLoopback(options.Listen) && !Console.IsErrorRedirected)
        {
            var key = app.Services.GetRequiredService<ClusterKey>();
            app.Lifetime.ApplicationStarted.Register(() => _ = ShowLogin(options.ApiAddress, sessions, key));
        }

        app.MapWhen(
            call =>
                call.Connection.LocalPort == options.ApiPort
                && call.Request.ContentType?.StartsWith("application/grpc", StringComparison.Ordinal) != true,
            branch =>
                branch
                    .UseRouting()
                    .UseEndpoints(pages =>
                        pages.MapBoard(
                            call => Login.AsUser(call, api),
                            sessions,
                            new()
                            {
                                AllowedHosts = options.Settings.AllowedHosts,
                                HasTokens = options.Tokens is not null,
                                OwnResults = options.Tokens is null ? options.Results : null,
                            }
                        )
                    )
        );
    }

    /// <summary>Prints a login link for the user at the terminal. The link isn't logged, because anyone who reads the log could use it.</summary>
    private static async Task ShowLogin(Uri server, Sessions sessions, ClusterKey key)
    {
        try
        {
            await Console.Error.WriteLineAsync(
                $"The sweeps in a browser: {server}{await sessions.AddressFor(key.Token)} (the link works for one browser, within {Ticket.KeyAge.TotalMinutes:0} minutes; to get a new link, run: divco board)"
            );
        }
        catch (RpcException)
        {
            await Console.Error.WriteLineAsync($"The sweeps in a browser: {server} (to log in, run: divco board)");
        }
    }
}

/// <summary>
/// The grain with the sessions of all browsers, shared by all gateways. A cluster has one such grain, with the key 0. It stores tokens
/// encrypted: see <see cref="Sessions"/>.
/// </summary>
internal interface IBoardSessionsGrain : IGrainWithIntegerKey
{
    Task Add(string id, string holder, byte[] token, bool isKey);

    /// <summary>
    /// Returns the encrypted token of a session. Every browser request makes this call, so it doesn't wait for writes in progress.
    /// </summary>
    [AlwaysInterleave]
    Task<byte[]?> Use(string id);

    Task<byte[]?> Redeem(string id);

    Task Remove(string id);
}

[ControlPlacement]
internal sealed class BoardSessionsGrain(
    [PersistentState("board-sessions")] IPersistentState<TicketList> record,
    TimeProvider time,
    ILogger<BoardSessionsGrain> log
) : Grain, IBoardSessionsGrain
{
    /// <summary>
    /// Saves the times at which sessions were last used. Using a session doesn't save the time, so a session may expire early after a crash.
    /// </summary>
    public override Task OnDeactivateAsync(DeactivationReason reason, CancellationToken cancellationToken) =>
        record.State.Tickets.Count == 0 || reason.ReasonCode == DeactivationReasonCode.ApplicationRequested
            ? Task.CompletedTask
            : Write(record.State);

    public Task Add(string id, string holder, byte[] token, bool isKey)
    {
        var now = time.GetUtcNow();
        return Write(record.State.Add(new Ticket(id, holder, token, isKey, now, now)));
    }

    public Task<byte[]?> Use(string id)
    {
        (record.State, var token) = record.State.Use(id, time.GetUtcNow());
        return Task.FromResult(token);
    }

    public async Task<byte[]?> Redeem(string id)
    {
        var (next, token) = record.State.Redeem(id, time.GetUtcNow());
        if (token is not null)
        {
            await Write(next);
        }

        return token;
    }

    public Task Remove(string id) => Write(record.State.Remove(id));

    /// <summary>
    /// Writes the sessions. If the disk is full or Redis is down, they stay in memory, so that users can still log in and see the problem.
    /// </summary>
    private async Task Write(TicketList next)
    {
        record.State = next;
        try
        {
            await record.WriteStateAsync();
        }
        catch (Exception e) when (Blocker.FromException(e) is { } blocker)
        {
            log.LogWarning(
                "Browser sessions are kept in memory only and end with this server, because it {Blocker}",
                blocker.Text
            );
        }
        catch
        {
            // Another activation of this grain has written the record since this activation read it. End this activation, so that the next one reads
            // the new record.
            DeactivateOnIdle();
            throw;
        }
    }
}

/// <summary>The client through which any gateway calls the sessions grain.</summary>
internal sealed class BoardSessions(IGrainFactory grains) : ITicketStore
{
    private IBoardSessionsGrain Grain => grains.GetGrain<IBoardSessionsGrain>(0);

    public Task Add(string id, string holder, byte[] token, bool isKey) =>
        Call(async () =>
        {
            await Grain.Add(id, holder, token, isKey);
            return true;
        });

    public Task<byte[]?> Use(string id) => Call(() => Grain.Use(id));

    public Task<byte[]?> Redeem(string id) => Call(() => Grain.Redeem(id));

    public Task Remove(string id) =>
        Call(async () =>
        {
            await Grain.Remove(id);
            return true;
        });

    private static async Task<T> Call<T>(Func<Task<T>> call)
    {
        try
        {
            return await call();
        }
        catch (Exception e) when (e is OrleansException or TimeoutException)
        {
            throw new RpcException(
                new Status(
                    StatusCode.Unavailable,
                    $"The cluster does not answer: {e.Message}. Try again in a moment.",
                    e
                )
            );
        }
    }
}
