using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;

namespace DivCo.EndToEnd.Tests.Processes;

/// <summary>Test client that connects to a TLS port, perhaps without a valid certificate.</summary>
internal sealed class TlsProbe : IDisposable
{
    /// <summary>First bytes of an HTTP/2 client: the preface and empty settings. A server answers them only if it accepts the client.</summary>
    private static readonly byte[] Preface = [.. "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"u8, 0, 0, 0, 4, 0, 0, 0, 0, 0];

    private readonly TcpClient _connection = new(AddressFamily.InterNetwork);

    /// <summary>Address of this end of the connection, as the server logs it.</summary>
    public string From { get; private set; } = "nowhere";

    /// <param name="certificate">Client certificate. Null for none.</param>
    /// <returns>True if the server sent anything inside the TLS connection.</returns>
    public async Task<bool> Tls(IPEndPoint port, X509Certificate2? certificate)
    {
        using var deadline = new CancellationTokenSource(Deadline.Soon);
        await Connect(port, deadline.Token);
        await using var stream = new SslStream(_connection.GetStream());
        var options = new SslClientAuthenticationOptions
        {
            TargetHost = Authority.SiloName,
            RemoteCertificateValidationCallback = (_, server, _, _) => server is not null,
            LocalCertificateSelectionCallback = (_, _, _, _, _) => certificate!,
            ApplicationProtocols = [SslApplicationProtocol.Http2],
        };
        try
        {
            await stream.AuthenticateAsClientAsync(options, deadline.Token);
            await stream.WriteAsync(Preface, deadline.Token);
            return await stream.ReadAsync(new byte[64], deadline.Token) > 0;
        }
        catch (Exception e) when (e is IOException or AuthenticationException)
        {
            return false;
        }
    }

    /// <summary>
    /// Sends data without TLS and waits until the server closes the connection.
    /// Always returns false, because the server can't accept such a client.
    /// </summary>
    public async Task<bool> Plain(IPEndPoint port)
    {
        using var deadline = new CancellationTokenSource(Deadline.Soon);
        await Connect(port, deadline.Token);
        await using var stream = _connection.GetStream();
        try
        {
            await stream.WriteAsync(Preface, deadline.Token);
            while (await stream.ReadAsync(new byte[64], deadline.Token) > 0)
            {
                // A TLS alert doesn't count as an answer.
            }
        }
        catch (IOException)
        {
            // The server reset the connection.
        }

        return false;
    }

    private async Task Connect(IPEndPoint port, CancellationToken cancellation)
    {
        await _connection.ConnectAsync(port, cancellation);
        From = $"{_connection.Client.LocalEndPoint}";
    }

    public void Dispose() => _connection.Dispose();
}
