using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using DivCo.Cluster.Options;
using DivCo.Collectives.Exchange;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cluster.Server;

/// <summary>
/// This process' certificates and the TLS options of its connections with other servers, inbound and outbound. If the files are replaced,
/// new connections use the new certificates. If the new files are invalid, the previous certificates stay in use and the log says why.
/// But an authority that is gone from its file is never trusted.
/// </summary>
internal sealed class ServerCertificates : IDisposable
{
    /// <summary>Interval at which the files are checked for changes.</summary>
    public static readonly TimeSpan Freshness = TimeSpan.FromSeconds(5);

    private readonly Lock _lock = new();
    private readonly TlsFiles _files;
    private readonly TimeProvider _time;
    private CertificateSet _set;
    private byte[] _content;
    private long _lastRead;

    private ServerCertificates(TlsFiles files, TimeProvider time, byte[] content)
    {
        _files = files;
        _time = time;
        _content = content;
        _lastRead = time.GetTimestamp();
        _set = CertificateSet.Read(files, time.GetUtcNow());
    }

    /// <summary>Log for messages about replaced files.</summary>
    public ILogger Log { get; set; } = NullLogger.Instance;

    /// <summary>The certificate for clients of the public API.</summary>
    public X509Certificate2 Api => Current.Api;

    /// <summary>
    /// The validity periods of the certificates in use: the authority, the certificate for silos and gateways, and the certificate of the API.
    /// </summary>
    public IReadOnlyList<CertificateExpiry> Expiries
    {
        get
        {
            var set = Current;
            return
            [
                CertificateExpiry.Create(
                    "authority",
                    _files.Authority,
                    set.Trust.FindAuthority(set.Own, set.OwnChain.IntermediateCertificates)
                ),
                CertificateExpiry.Create("silo", _files.Certificate, set.Own),
                CertificateExpiry.Create("api", _files.ApiCertificate, set.Api),
            ];
        }
    }

    private CertificateSet Current
    {
        get
        {
            lock (_lock)
            {
                if (_time.GetElapsedTime(_lastRead) >= Freshness)
                {
                    _lastRead = _time.GetTimestamp();
                    ReloadIfChanged();
                }

                return _set;
            }
        }
    }

    /// <exception cref="TlsException">A file is missing, unreadable or invalid. The message lists every such file.</exception>
    public static ServerCertificates Load(TlsFiles files, TimeProvider time) => new(files, time, HashFiles(files));

    /// <summary>Returns the options for connections from clients of the public API.</summary>
    public SslServerAuthenticationOptions ForApi() => new() { ServerCertificateContext = Current.ApiChain };

    /// <summary>Returns the options for connections from silos and gateways.</summary>
    /// <param name="refused">Called with the reason when a peer is rejected.</param>
    public SslServerAuthenticationOptions ForInbound(Action<string> refused)
    {
        var set = Current;
        return new()
        {
            ServerCertificateContext = set.OwnChain,
            AllowTlsResume = false, // a resumed session lacks the peer's intermediate authorities
            ClientCertificateRequired = true,
            CertificateRevocationCheckMode = X509RevocationMode.NoCheck,
            RemoteCertificateValidationCallback = (_, peer, chain, _) =>
                IsTrusted(set.Trust, peer, chain, PeerTrust.ClientPurpose, refused),
        };
    }

    /// <summary>Returns the options for connections to silos.</summary>
    /// <param name="refused">Called with the reason when a peer is rejected.</param>
    public SslClientAuthenticationOptions ForOutbound(Action<string> refused)
    {
        var set = Current;
        return new()
        {
            TargetHost = PeerTrust.SiloName,
            ClientCertificateContext = set.OwnChain,
            AllowTlsResume = false,
            CertificateRevocationCheckMode = X509RevocationMode.NoCheck,
            RemoteCertificateValidationCallback = (_, peer, chain, _) =>
                IsTrusted(set.Trust, peer, chain, PeerTrust.ServerPurpose, refused),
        };
    }

    /// <summary>Returns the TLS options for exchanging gradients with other silos.</summary>
    public ExchangeTls ForExchange(ILogger log) =>
        new(() => ForOutbound(reason => log.LogWarning("Rejected a peer of the gradient exchange: {Reason}", reason)));

    public void Dispose() => _set.Dispose();

    /// <summary>
    /// Reloads the files if their content has changed. Timestamps wouldn't show every change, because Kubernetes replaces a secret by changing
    /// symbolic links. Also, this method may have read a file that was still being written.
    /// </summary>
    private void ReloadIfChanged()
    {
        try
        {
            var content = HashFiles(_files);
            if (!content.AsSpan().SequenceEqual(_content))
            {
                _content = content;

                // Don't dispose of the old set: handshakes in progress may still use it.
                _set = CertificateSet.Read(_files, _time.GetUtcNow());
                Log.LogInformation(
                    "The certificates were replaced; new connections use {Subject}, valid until {End:u}",
                    _set.Own.Subject,
                    _set.Own.NotAfter.ToUniversalTime()
                );
            }
        }
        catch (TlsException e)
        {
            _set = _set.WithAuthorities(_files.Authority);
            Log.LogWarning(
                "The new certificates on disk are invalid, so this server still shows its previous ones, and trusts only the authorities that {File} has now: {Reason}",
                _files.Authority,
                e.Message
            );
        }
    }

    /// <summary>Returns a hash over all files. An unreadable file counts as empty; reading the certificates then reports the error.</summary>
    private static byte[] HashFiles(TlsFiles files)
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        foreach (
            var file in (string[])[files.Authority, files.Certificate, files.Key, files.ApiCertificate, files.ApiKey]
        )
        {
            try
            {
                hash.AppendData(SHA256.HashData(File.ReadAllBytes(file)));
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException)
            {
                hash.AppendData([0]);
            }
        }

        return hash.GetHashAndReset();
    }

    private bool IsTrusted(
        PeerTrust trust,
        X509Certificate? peer,
        X509Chain? chain,
        Oid purpose,
        Action<string> refused
    )
    {
        var refusal = trust.Validate(
            peer as X509Certificate2,
            chain?.ChainPolicy.ExtraStore ?? [],
            purpose,
            _time.GetUtcNow()
        );
        if (refusal is not null)
        {
            refused(refusal);
        }

        return refusal is null;
    }
}
