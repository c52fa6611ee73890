using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography.X509Certificates;
using DivCo.Cluster.Options;
using DivCo.Cluster.Server;
using DivCo.Formats;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Cluster.Tests.Server;

/// <summary>Certificate files that are replaced on disk while the server runs.</summary>
public sealed class CertificateReloadTests : IDisposable
{
    private readonly TestCertificates _ours = new();
    private readonly TemporaryFolder _folder = new();
    private readonly FakeTimeProvider _time = new(TimeProvider.System.GetUtcNow());

    public void Dispose()
    {
        _ours.Dispose();
        _folder.Dispose();
    }

    [Fact]
    public async Task New_connections_take_the_new_files_and_old_ones_stay()
    {
        using var certificates = ServerCertificates.Load(TlsFiles.InFolder(_ours.Write(_folder)), _time);
        var before = await SerialShown(certificates);
        var next = _ours.Silo();
        var after = next.SerialNumber;
        _ours.Write(_folder, next);
        Assert.Equal(before, await SerialShown(certificates));

        _time.Advance(ServerCertificates.Freshness);
        Assert.Equal(after, await SerialShown(certificates));
        Assert.NotEqual(before, after);
    }

    [Fact]
    public async Task Invalid_files_leave_the_old_ones_in_use()
    {
        using var certificates = ServerCertificates.Load(TlsFiles.InFolder(_ours.Write(_folder)), _time);
        var before = await SerialShown(certificates);
        await File.WriteAllTextAsync(
            Path.Combine(_folder.Path, "silo.crt"),
            "half a fi",
            TestContext.Current.CancellationToken
        );
        _time.Advance(ServerCertificates.Freshness);
        Assert.Equal(before, await SerialShown(certificates));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void An_authority_that_is_gone_from_its_file_is_not_trusted_even_if_the_files_are_invalid(bool isReplaced)
    {
        using var certificates = ServerCertificates.Load(TlsFiles.InFolder(_ours.Write(_folder)), _time);
        using var other = new TestCertificates();
        using var peer = _ours.Silo();
        Assert.True(IsTrusted());
        File.WriteAllText(
            Path.Combine(_folder.Path, "ca.crt"),
            isReplaced ? other.Authorities.ExportCertificatePems() : ""
        );
        _time.Advance(ServerCertificates.Freshness);
        Assert.False(IsTrusted());
        Assert.Equal(3, certificates.Expiries.Count);

        bool IsTrusted() =>
            certificates
                .ForInbound(_ => { })
                .RemoteCertificateValidationCallback!(this, peer, null, SslPolicyErrors.None);
    }

    [Fact]
    public async Task Peers_and_clients_that_only_know_the_root_accept_a_certificate_with_an_intermediate()
    {
        using var company = new TestCertificates(hasIntermediate: true);
        using var certificates = TestCertificates.Load(company.Write(_folder));
        var ofClient = new SslClientAuthenticationOptions
        {
            TargetHost = "localhost",
            CertificateChainPolicy = ChainPolicy.TrustOnly(company.Authorities),
        };

        Assert.Equal(certificates.Api.SerialNumber, await Connect(certificates.ForApi(), ofClient));
        Assert.Equal(await SerialShown(certificates), await SerialShown(certificates));
        Assert.Equal(company.Authorities[0].NotAfter, certificates.Expiries[0].Until.LocalDateTime);
    }

    /// <summary>Returns the serial number of the certificate that a peer of the cluster sees on a real connection.</summary>
    private static Task<string> SerialShown(ServerCertificates certificates) =>
        Connect(certificates.ForInbound(Assert.Fail), certificates.ForOutbound(Assert.Fail));

    private static async Task<string> Connect(
        SslServerAuthenticationOptions ofServer,
        SslClientAuthenticationOptions ofClient
    )
    {
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        using var near = new TcpClient();
        await near.ConnectAsync((IPEndPoint)listener.LocalEndpoint, TestContext.Current.CancellationToken);
        using var far = await listener.AcceptTcpClientAsync(TestContext.Current.CancellationToken);
        await using var server = new SslStream(far.GetStream());
        await using var client = new SslStream(near.GetStream());
        await Task.WhenAll(server.AuthenticateAsServerAsync(ofServer), client.AuthenticateAsClientAsync(ofClient));
        return ((X509Certificate2)client.RemoteCertificate!).SerialNumber;
    }
}
