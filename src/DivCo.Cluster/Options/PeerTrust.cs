using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using DivCo.Formats;

namespace DivCo.Cluster.Options;

/// <summary>
/// Validator for the certificates of other silos and gateways. The cluster's own authority must have issued the certificate, with the DNS name that
/// all silos share. The certificate must also be valid now, and allow its use as a server or client.
/// </summary>
/// <remarks>Host names aren't compared, because members are known by address and move between hosts.</remarks>
internal sealed class PeerTrust(X509Certificate2Collection authorities)
{
    /// <summary>The DNS name that every silo's certificate has.</summary>
    public const string SiloName = "silo.divco.internal";

    public static readonly Oid ServerPurpose = new("1.3.6.1.5.5.7.3.1"),
        ClientPurpose = new("1.3.6.1.5.5.7.3.2");

    /// <summary>Returns the reason for rejecting a peer's certificate. Null if the certificate is accepted.</summary>
    /// <param name="purpose">The peer's role in this connection: server or client.</param>
    /// <param name="intermediates">The other certificates that the peer has sent.</param>
    public string? Validate(
        X509Certificate2? peer,
        IEnumerable<X509Certificate2> intermediates,
        Oid purpose,
        DateTimeOffset now
    )
    {
        if (peer is null)
        {
            return "the peer sent no certificate";
        }

        using var chain = CreateChain(intermediates);
        chain.ChainPolicy.VerificationTimeIgnored = false;
        chain.ChainPolicy.VerificationTime = now.LocalDateTime;
        chain.ChainPolicy.ApplicationPolicy.Add(purpose);
        if (!chain.Build(peer))
        {
            return $"its certificate {Describe(peer)} was rejected: {string.Join(", ", chain.ChainStatus.Select(DescribeStatus).Distinct())}";
        }

        return peer.MatchesHostname(SiloName, allowWildcards: false, allowCommonName: false)
            ? null
            : $"its certificate {Describe(peer)} is not a silo's: it lacks the DNS name {SiloName}";
    }

    /// <summary>
    /// Returns the trusted authority that issued a certificate, directly or through intermediate authorities. If none of them issued it, returns the
    /// top of the certificate's own chain.
    /// </summary>
    public X509Certificate2 FindAuthority(X509Certificate2 certificate, IEnumerable<X509Certificate2> intermediates)
    {
        using var chain = CreateChain(intermediates);
        chain.Build(certificate);
        var root = chain.ChainElements[^1].Certificate;
        return authorities.FirstOrDefault(authority => authority.Thumbprint == root.Thumbprint) ?? root;
    }

    private X509Chain CreateChain(IEnumerable<X509Certificate2> intermediates)
    {
        var chain = new X509Chain { ChainPolicy = ChainPolicy.TrustOnly(authorities) };
        chain.ChainPolicy.ExtraStore.AddRange(intermediates.ToArray());
        chain.ChainPolicy.DisableCertificateDownloads = true;
        return chain;
    }

    private static string DescribeStatus(X509ChainStatus status) =>
        status.Status switch
        {
            X509ChainStatusFlags.NotTimeValid => "it is expired or not valid yet",
            X509ChainStatusFlags.PartialChain
            or X509ChainStatusFlags.UntrustedRoot
            or X509ChainStatusFlags.NotSignatureValid => "it was not issued by the cluster's authority",
            X509ChainStatusFlags.NotValidForUsage =>
                "it does not allow this use: a silo's certificate needs serverAuth and clientAuth",
            _ => status.StatusInformation.Trim(),
        };

    private static string Describe(X509Certificate2 certificate) =>
        $"'{certificate.Subject}' issued by '{certificate.Issuer}', valid {certificate.NotBefore.ToUniversalTime():u} to {certificate.NotAfter.ToUniversalTime():u},";
}
