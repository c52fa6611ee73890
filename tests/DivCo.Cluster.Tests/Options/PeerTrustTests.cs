using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text.RegularExpressions;
using DivCo.Cluster.Options;
using DivCo.Cluster.Server;
using DivCo.Cluster.Tests.Server;

namespace DivCo.Cluster.Tests.Options;

public sealed class PeerTrustTests : IDisposable
{
    private readonly TestCertificates _ours = new();
    private readonly TestCertificates _foreign = new();

    public void Dispose()
    {
        _ours.Dispose();
        _foreign.Dispose();
    }

    [Fact]
    public void A_silo_of_the_cluster_is_trusted_in_both_directions()
    {
        using var silo = _ours.Silo();
        Assert.Null(Refusal(silo, PeerTrust.ServerPurpose));
        Assert.Null(Refusal(silo, PeerTrust.ClientPurpose));
    }

    [Fact]
    public void Anyone_else_is_refused_with_the_reason()
    {
        AssertRefused(null, PeerTrust.ClientPurpose, "sent no certificate");
        AssertRefused(_ours.Expired(), PeerTrust.ClientPurpose, "expired or not valid yet");
        AssertRefused(_ours.NotYet(), PeerTrust.ClientPurpose, "expired or not valid yet");
        AssertRefused(_foreign.Silo(), PeerTrust.ClientPurpose, "not issued by the cluster's authority");
        AssertRefused(_ours.Api(), PeerTrust.ServerPurpose, "lacks the DNS name silo.divco.internal");
        AssertRefused(_ours.ServerOnly(), PeerTrust.ClientPurpose, "does not allow this use");
    }

    [Fact]
    public void All_invalid_files_are_named_together()
    {
        using var folder = new TemporaryFolder();
        var files = TlsFiles.InFolder(folder.Path);
        var missing = Assert.Throws<TlsException>(() => ServerCertificates.Load(files, TimeProvider.System));
        Assert.All((string[])[files.Authority, files.Certificate, files.ApiCertificate], file =>
            Assert.Contains(file, missing.Message, StringComparison.Ordinal)
        );

        _ours.Write(folder, _ours.Expired());
        var expired = Assert.Throws<TlsException>(() => ServerCertificates.Load(files, TimeProvider.System));
        Assert.Mentions(expired.Message, "reject", "certificate");
        Assert.DoesNotContain("clock", expired.Message, StringComparison.Ordinal);

        _ours.Write(folder, _ours.NotYet());
        var early = Assert.Throws<TlsException>(() => ServerCertificates.Load(files, TimeProvider.System));
        Assert.Mentions(early.Message, "clock");
    }

    private void AssertRefused(X509Certificate2? peer, Oid purpose, string reason)
    {
        using (peer)
        {
            var refusal = Refusal(peer, purpose) ?? "believed";
            Assert.True(Regex.IsMatch(refusal, reason), refusal);
        }
    }

    private string? Refusal(X509Certificate2? peer, Oid purpose) =>
        new PeerTrust(_ours.Authorities).Validate(peer, [], purpose, TimeProvider.System.GetUtcNow());
}
