namespace DivCo.Cluster.Options;

/// <summary>
/// Paths of a server's PEM files: the trusted authority, a certificate and its key for connections with silos and gateways, and another certificate
/// and key for clients of the public API.
/// </summary>
internal sealed record TlsFiles(string Authority, string Certificate, string Key, string ApiCertificate, string ApiKey)
{
    /// <summary>Returns the paths in a folder that <c>divco certs</c> wrote.</summary>
    public static TlsFiles InFolder(string folder) =>
        new(
            Path.Combine(folder, "ca.crt"),
            Path.Combine(folder, "silo.crt"),
            Path.Combine(folder, "silo.key"),
            Path.Combine(folder, "api.crt"),
            Path.Combine(folder, "api.key")
        );
}
