using System.CommandLine;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;

namespace DivCo.Cli.Commands;

/// <summary><c>divco certs</c>: creates a certificate authority for development, and certificates for silos and the API.</summary>
internal static class CertsCommand
{
    private static readonly TimeSpan _authorityLife = TimeSpan.FromDays(3650);

    public static Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var now = TimeProvider.System.GetUtcNow();
        var life = TimeSpan.FromDays(arguments.GetRequiredValue(Arguments.Days));
        var hosts = (arguments.GetValue(Arguments.Hosts) ?? []).Union(["localhost", "127.0.0.1", "::1"]).ToList();
        var folder = new CertificateFolder(arguments.GetRequiredValue(Arguments.CertificateFolder));
        var isNew = !folder.HasAuthority;
        using var authority = isNew ? CertificateAuthority.Create(now, _authorityLife) : folder.OpenAuthority(now);
        if (isNew)
        {
            folder.Write("ca", authority.Certificate);
        }

        using var silo = authority.IssueSilo(hosts, now, life);
        using var api = authority.IssueApi(hosts, now, life);
        folder.Write("silo", silo);
        folder.Write("api", api);
        var ca = folder.PathOf("ca", "crt");
        var until = silo.NotAfter.ToUniversalTime().ToString("u");
        var origin = isNew
            ? $"created a new authority: {ca} (keep its private key off the servers)"
            : $"used the existing authority: {ca}";
        terminal.WriteResult(
            new
            {
                folder = folder.Path,
                new_authority = isNew,
                hosts,
                not_after = until,
            },
            origin,
            $"for silos and gateways: {folder.PathOf("silo", "crt")} and silo.key; for the API: {folder.PathOf("api", "crt")} and api.key; valid until {until}",
            $"start servers with: divco serve --tls {ShellText.Quote(folder.Path)} ...; clients need: export DIVCO_CA={ShellText.Quote(ca)}"
        );
        return Task.FromResult(ExitCode.Ok);
    }

    /// <summary>Writes a new authority and its certificates, for the servers of one job.</summary>
    public static void CreateForJob(string path)
    {
        var now = TimeProvider.System.GetUtcNow();
        var folder = new CertificateFolder(path);
        using var authority = CertificateAuthority.Create(now, _authorityLife);
        using var silo = authority.IssueSilo([], now, _authorityLife);
        folder.Write("ca", authority.Certificate);
        folder.Write("silo", silo);
        folder.Write("api", silo); // a server needs these files, although a job's API doesn't use TLS
    }
}
