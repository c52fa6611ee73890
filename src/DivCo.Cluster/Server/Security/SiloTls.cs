using System.IO.Pipelines;
using System.Net.Security;
using Microsoft.AspNetCore.Connections;
using Orleans.Configuration;

namespace DivCo.Cluster.Server;

/// <summary>TLS between silos and gateways, with certificates on both sides, below Orleans' own protocol.</summary>
/// <remarks>
/// Orleans has a package for this (Microsoft.Orleans.Connections.Security), but the package can't log which peer it rejected and why. Its certificate
/// check doesn't know the connection, and isn't called for peers without a certificate.
/// </remarks>
internal static class SiloTls
{
    private static readonly TimeSpan _handshakeTimeout = TimeSpan.FromSeconds(10);

    public static ISiloBuilder UseTls(this ISiloBuilder silo, ServerCertificates certificates) =>
        silo.Configure<SiloConnectionOptions>(options =>
        {
            options.ConfigureSiloInboundConnection(connection => connection.Encrypt(certificates, isInbound: true));
            options.ConfigureGatewayInboundConnection(connection => connection.Encrypt(certificates, isInbound: true));
            options.ConfigureSiloOutboundConnection(connection => connection.Encrypt(certificates, isInbound: false));
        });

    public static IClientBuilder UseTls(this IClientBuilder client, ServerCertificates certificates) =>
        client.Configure<ClientConnectionOptions>(options =>
            options.ConfigureConnection(connection => connection.Encrypt(certificates, isInbound: false))
        );

    private static void Encrypt(this IConnectionBuilder builder, ServerCertificates certificates, bool isInbound)
    {
        var log = builder.ApplicationServices.GetRequiredService<ILoggerFactory>().CreateLogger("DivCo.Cluster.Tls");
        builder.Use(next =>
            context =>
            {
                return RunInTls(context, next, ShakeHands, log);

                Task ShakeHands(SslStream stream, CancellationToken deadline) =>
                    isInbound
                        ? stream.AuthenticateAsServerAsync(certificates.ForInbound(LogRefusal), deadline)
                        : stream.AuthenticateAsClientAsync(certificates.ForOutbound(LogRefusal), deadline);

                void LogRefusal(string reason) =>
                    log.LogWarning(
                        "Rejected {What} {Peer}: {Reason}",
                        isInbound ? "a connection from" : "the certificate of the silo at",
                        context.RemoteEndPoint,
                        reason
                    );
            }
        );
    }

    private static async Task RunInTls(
        ConnectionContext context,
        ConnectionDelegate next,
        Func<SslStream, CancellationToken, Task> shakeHands,
        ILogger log
    )
    {
        var outside = context.Transport;
        await using var stream = new SslStream(new DuplexPipeStream(outside), leaveInnerStreamOpen: false);
        using (var deadline = CancellationTokenSource.CreateLinkedTokenSource(context.ConnectionClosed))
        {
            deadline.CancelAfter(_handshakeTimeout);
            try
            {
                await shakeHands(stream, deadline.Token);
            }
            catch (Exception e)
            {
                // This also catches peers without TLS, and handshakes that took too long.
                log.LogWarning(
                    "No TLS with {Peer}: {Reason}",
                    context.RemoteEndPoint,
                    e is OperationCanceledException ? $"not finished within {_handshakeTimeout}" : e.Message
                );
                context.Abort(new ConnectionAbortedException("the TLS handshake failed", e));
                return;
            }
        }

        var inside = new Duplex(
            PipeReader.Create(stream, new StreamPipeReaderOptions(leaveOpen: true)),
            PipeWriter.Create(stream, new StreamPipeWriterOptions(leaveOpen: true))
        );
        try
        {
            context.Transport = inside;
            await next(context);
        }
        finally
        {
            await inside.Input.CompleteAsync();
            await inside.Output.CompleteAsync();
            context.Transport = outside;
        }
    }

    private sealed record Duplex(PipeReader Input, PipeWriter Output) : IDuplexPipe;
}

/// <summary>Both directions of a connection as one stream, which <see cref="System.Net.Security.SslStream"/> requires.</summary>
internal sealed class DuplexPipeStream(IDuplexPipe pipe) : Stream
{
    private readonly Stream _input = pipe.Input.AsStream(leaveOpen: true);
    private readonly Stream _output = pipe.Output.AsStream(leaveOpen: true);

    public override bool CanRead => true;

    public override bool CanWrite => true;

    public override bool CanSeek => false;

    public override long Length => throw new NotSupportedException();

    public override long Position
    {
        get => throw new NotSupportedException();
        set => throw new NotSupportedException();
    }

    public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
        _input.ReadAsync(buffer, cancellationToken);

    public override Task<int> ReadAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
        _input.ReadAsync(buffer, offset, count, cancellationToken);

    public override ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default) =>
        _output.WriteAsync(buffer, cancellationToken);

    public override Task WriteAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
        _output.WriteAsync(buffer, offset, count, cancellationToken);

    public override Task FlushAsync(CancellationToken cancellationToken) => _output.FlushAsync(cancellationToken);

    public override void Flush() => throw new NotSupportedException("use FlushAsync");

    public override int Read(byte[] buffer, int offset, int count) => throw new NotSupportedException("use ReadAsync");

    public override void Write(byte[] buffer, int offset, int count) =>
        throw new NotSupportedException("use WriteAsync");

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();
}
