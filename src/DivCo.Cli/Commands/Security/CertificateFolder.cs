using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using DivCo.Cli.Output;
using DivCo.Formats;

namespace DivCo.Cli.Commands;

/// <summary>A folder with PEM files: the certificate authority, the certificates that it issued, and their keys. Only the owner can read the keys.</summary>
internal sealed class CertificateFolder(string path)
{
    private const string Authority = "ca";

    public string Path { get; } = System.IO.Path.GetFullPath(path);

    public bool HasAuthority => File.Exists(PathOf(Authority, "crt"));

    public string PathOf(string name, string ending) => System.IO.Path.Combine(Path, $"{name}.{ending}");

    /// <exception cref="CommandException">The files are damaged or don't belong together, or the authority has expired.</exception>
    public CertificateAuthority OpenAuthority(DateTimeOffset now)
    {
        var certificate = PathOf(Authority, "crt");
        var key = PathOf(Authority, "key");
        try
        {
            var authority = X509Certificate2.CreateFromPemFile(certificate, key);
            return authority.NotAfter.ToUniversalTime() > now.UtcDateTime
                ? new CertificateAuthority(authority)
                : throw new CommandException(
                    ExitCode.Failed,
                    $"{certificate} expired on {authority.NotAfter.ToUniversalTime():u}; choose another folder to create a new authority"
                );
        }
        catch (Exception e) when (e is CryptographicException or ArgumentException or FileNotFoundException)
        {
            throw new CommandException(
                ExitCode.Failed,
                $"{certificate} and {key} are not a valid certificate authority ({e.Message}); choose another folder to create a new one"
            );
        }
    }

    public void Write(string name, X509Certificate2 certificate)
    {
        using var key = certificate.GetECDsaPrivateKey()!;
        Directory.CreateDirectory(Path);
        AtomicFile.Write(PathOf(name, "key"), key.ExportPkcs8PrivateKeyPem() + "\n", AtomicFile.Private);
        AtomicFile.Write(PathOf(name, "crt"), certificate.ExportCertificatePem() + "\n");
    }
}
