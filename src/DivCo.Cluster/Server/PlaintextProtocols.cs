using System.Buffers;
using System.Security.Cryptography.X509Certificates;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Core.Features;

namespace DivCo.Cluster.Server;

/// <summary>
/// Support for both HTTP/1.1 (browsers, Prometheus, probes) and HTTP/2 (gRPC probes, which don't support TLS) on one plaintext port. Kestrel
/// recognizes HTTP/2 only on TLS connections, and treats all plaintext as HTTP/1.1. This code looks at the client's first bytes, which are
/// always the same for HTTP/2.
/// </summary>
internal static class PlaintextProtocols
{
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(10);

    /// <summary>The start of HTTP/2's connection preface (RFC 9113). No HTTP/1.1 request begins like this.</summary>
    private static ReadOnlySpan<byte> Preface => "PRI * HTTP/2.0"u8;

    public static void UseHttp1AndHttp2(this ListenOptions listen) =>
        listen.Use(next =>
            async connection =>
            {
                using (var deadline = CancellationTokenSource.CreateLinkedTokenSource(connection.ConnectionClosed))
                {
                    deadline.CancelAfter(_timeout);
                    try
                    {
                        if (await BeginsWithPreface(connection, deadline.Token))
                        {
                            var agreed = new AgreedOnHttp2();
                            connection.Features.Set<ITlsConnectionFeature>(agreed);
                            connection.Features.Set<ITlsApplicationProtocolFeature>(agreed);
                        }
                    }
                    catch (OperationCanceledException)
                    {
                        connection.Abort(new ConnectionAbortedException($"no request arrived within {_timeout}"));
                        return;
                    }
                }

                await next(connection);
            }
        );

    private static async Task<bool> BeginsWithPreface(ConnectionContext connection, CancellationToken cancellation)
    {
        // Every HTTP/1.1 request is longer than the preface.
        var read = await connection.Transport.Input.ReadAtLeastAsync(Preface.Length, cancellation);
        var isPreface = new SequenceReader<byte>(read.Buffer).IsNext(Preface);
        connection.Transport.Input.AdvanceTo(read.Buffer.Start);
        return isPreface;
    }

    /// <summary>Tells Kestrel that HTTP/2 was negotiated, as ALPN does with TLS.</summary>
    private sealed class AgreedOnHttp2 : ITlsConnectionFeature, ITlsApplicationProtocolFeature
    {
        public X509Certificate2? ClientCertificate { get; set; }

        public ReadOnlyMemory<byte> ApplicationProtocol { get; } = "h2"u8.ToArray();

        public Task<X509Certificate2?> GetClientCertificateAsync(CancellationToken cancellationToken) =>
            Task.FromResult<X509Certificate2?>(null);
    }
}

/// <summary>Log entries for connections to a TLS port whose handshake failed. Kestrel closes such connections without a message.</summary>
internal static class TlsHandshakeLog
{
    private static readonly object _agreed = new();

    /// <summary>Adds TLS to a port, and logs connections that end without a completed handshake.</summary>
    public static void UseLoggedTls(this ListenOptions listen, string port, Action addTls)
    {
        var log = listen.ApplicationServices.GetRequiredService<ILogger<ServerCertificates>>();
        listen.Use(next =>
            async connection =>
            {
                var peer = connection.RemoteEndPoint;
                await next(connection);
                if (!connection.Items.ContainsKey(_agreed))
                {
                    log.LogWarning(
                        "No TLS with {Peer} at the {Port} port: the peer sent plaintext, did not finish the handshake in time, or one side rejected the other's certificate",
                        peer,
                        port
                    );
                }
            }
        );
        addTls();
        listen.Use(next =>
            connection =>
            {
                connection.Items[_agreed] = _agreed;
                return next(connection);
            }
        );
    }
}
