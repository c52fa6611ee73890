using System.Buffers;
using System.Security.Cryptography;
using System.Text;
using Microsoft.AspNetCore.Connections;
using Orleans.Configuration;

namespace DivCo.Cluster.Server;

/// <summary>
/// Authentication between silos and gateways without TLS, below Orleans' own protocol. The side that accepts a connection sends a new random
/// number. The side that connects answers with the number's HMAC, computed with the cluster's key.
/// </summary>
internal static class SiloKey
{
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(10);

    public static ISiloBuilder UseKey(this ISiloBuilder silo, ClusterKey key) =>
        silo.Configure<SiloConnectionOptions>(options =>
        {
            options.ConfigureSiloInboundConnection(connection => connection.Prove(key, Accept));
            options.ConfigureGatewayInboundConnection(connection => connection.Prove(key, Accept));
            options.ConfigureSiloOutboundConnection(connection => connection.Prove(key, Open));
        });

    public static IClientBuilder UseKey(this IClientBuilder client, ClusterKey key) =>
        client.Configure<ClientConnectionOptions>(options =>
            options.ConfigureConnection(connection => connection.Prove(key, Open))
        );

    private static void Prove(
        this IConnectionBuilder builder,
        ClusterKey key,
        Func<ConnectionContext, byte[], CancellationToken, Task<bool>> prove
    )
    {
        var secret = Encoding.UTF8.GetBytes(key.Token);
        var log = builder.ApplicationServices.GetRequiredService<ILoggerFactory>().CreateLogger("DivCo.Cluster.Key");
        builder.Use(next =>
            async context =>
            {
                using (var deadline = CancellationTokenSource.CreateLinkedTokenSource(context.ConnectionClosed))
                {
                    deadline.CancelAfter(_timeout);
                    var reason = "the peer doesn't know this cluster's key";
                    try
                    {
                        reason = await prove(context, secret, deadline.Token) ? null : reason;
                    }
                    catch (Exception e)
                        when (e is OperationCanceledException or IOException or InvalidOperationException)
                    {
                        reason =
                            e is OperationCanceledException
                                ? $"the peer did not prove the key within {_timeout}"
                                : e.Message;
                    }

                    if (reason is not null)
                    {
                        log.LogWarning("Rejected the connection with {Peer}: {Reason}", context.RemoteEndPoint, reason);
                        context.Abort(new ConnectionAbortedException(reason));
                        return;
                    }
                }

                await next(context);
            }
        );
    }

    private static async Task<bool> Accept(ConnectionContext context, byte[] secret, CancellationToken deadline)
    {
        var number = RandomNumberGenerator.GetBytes(HMACSHA256.HashSizeInBytes);
        await context.Transport.Output.WriteAsync(number, deadline);
        return CryptographicOperations.FixedTimeEquals(
            await Read(context, deadline),
            HMACSHA256.HashData(secret, BindToPort(number, context.LocalEndPoint))
        );
    }

    private static async Task<bool> Open(ConnectionContext context, byte[] secret, CancellationToken deadline)
    {
        var number = await Read(context, deadline);
        await context.Transport.Output.WriteAsync(
            HMACSHA256.HashData(secret, BindToPort(number, context.RemoteEndPoint)),
            deadline
        );
        return true;
    }

    /// <summary>
    /// Adds the port of the accepting server to the bytes that are signed. Without the port, a server on another port could forward the answer as its
    /// own.
    /// </summary>
    private static byte[] BindToPort(byte[] number, System.Net.EndPoint? acceptor) =>
        [.. number, .. BitConverter.GetBytes(((System.Net.IPEndPoint)acceptor!).Port)];

    private static async Task<byte[]> Read(ConnectionContext context, CancellationToken deadline)
    {
        var read = await context.Transport.Input.ReadAtLeastAsync(HMACSHA256.HashSizeInBytes, deadline);
        if (read.Buffer.Length < HMACSHA256.HashSizeInBytes)
        {
            throw new IOException("the peer closed the connection before proving the key");
        }

        var bytes = read.Buffer.Slice(0, HMACSHA256.HashSizeInBytes);
        var copy = bytes.ToArray();
        context.Transport.Input.AdvanceTo(bytes.End);
        return copy;
    }
}
