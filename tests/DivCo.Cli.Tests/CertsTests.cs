using System.Security.Cryptography.X509Certificates;
using DivCo.Client;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Cli.Tests;

/// <summary>Certificates and tokens in the files that the commands write.</summary>
public sealed class CertsTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    [Fact]
    public async Task Certificates_share_one_authority_and_only_the_owner_can_read_the_keys()
    {
        Assert.Equal(
            0,
            (await Divco.RunAsync("certs", "--to", _folder, "--host", "node-a", "--host", "10.0.0.5")).Code
        );
        using var silo = Load("silo");
        using var api = Load("api");
        using var authority = Load("ca");
        foreach (var leaf in (X509Certificate2[])[silo, api])
        {
            Assert.All((string[])["node-a", "10.0.0.5", "localhost", "127.0.0.1", "::1"], host =>
                Assert.True(leaf.MatchesHostname(host), host)
            );
            Assert.True(Chain(leaf, authority));
        }

        Assert.True(silo.MatchesHostname("silo.divco.internal"));
        Assert.False(api.MatchesHostname("silo.divco.internal"));
        Assert.Equal(["1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2"], Purposes(silo));
        Assert.Equal(["1.3.6.1.5.5.7.3.1"], Purposes(api));
        Assert.All(Directory.GetFiles(_folder, "*.key"), key =>
            Assert.Equal(UnixFileMode.UserRead | UnixFileMode.UserWrite, File.GetUnixFileMode(key))
        );

        // If the command runs again for another node, the same authority signs the new certificates.
        Assert.Equal(0, (await Divco.RunAsync("certs", "--to", _folder, "--host", "node-b")).Code);
        using var other = Load("silo");
        Assert.NotEqual(silo.SerialNumber, other.SerialNumber);
        Assert.True(Chain(other, authority));
    }

    [Fact]
    public async Task Teams_and_limits_have_their_own_lines_and_change_without_a_new_token()
    {
        var file = Path.Combine(_folder, "tokens");
        var old = AccessToken.CreateLine("ann", AccessRole.Viewer, "hers");
        File.WriteAllLines(file, ["# ours", old, "user ann team=vision max-devices=200000"]);
        Assert.Equal("user bob max-devices=8", (await Run("bob", "--max-devices", "8")).LastLine); // creates no token
        var token = (await Run("bob", "--role", "submitter", "--team", "vision", "--max-priority", "-1")).LastLine;
        Assert.Equal(
            "user bob team=vision max-devices=2",
            (await Run("bob", "--max-priority", "none", "--max-devices", "2")).LastLine
        );
        Assert.Equal(0, (await Run("--team", "vision", "--max-devices", "32")).Code);
        Assert.Equal(0, (await Run("ann", "--max-devices", "none")).Code);

        Assert.Equal(2, (await Run("eve", "--team", "Not a name")).Code);
        Assert.Equal(2, (await Run("eve", "--max-devices", "-1")).Code);
        Assert.Equal(2, (await Run("bob", "--role", "operator", "--max-devices", "1")).Code);
        Assert.Equal(2, (await Run("--max-devices", "1")).Code);
        Assert.Equal(
            [
                "# ours",
                old,
                "user ann team=vision",
                "user bob team=vision max-devices=2",
                AccessToken.CreateLine("bob", AccessRole.Submitter, token),
                "team vision max-devices=32",
            ],
            File.ReadAllLines(file)
        );

        Task<Divco> Run(params string[] words) => Divco.RunAsync(["token", .. words, "--file", file]);
    }

    [Theory]
    [InlineData("team vision max-devices=8")]
    [InlineData("user ann team=vision")]
    public async Task A_new_team_is_named_beside_the_known_ones_because_it_may_be_mistyped(string line)
    {
        var file = Path.Combine(_folder, "tokens");
        File.WriteAllLines(file, [line]);
        var right = await Divco.RunAsync("token", "bob", "--team", "vision", "--file", file);
        var wrong = await Divco.RunAsync("token", "eve", "--team", "vison", "--file", file);
        Assert.DoesNotContain("new team", right.Error, StringComparison.Ordinal);
        Assert.Mentions(wrong.Error, "vison is a new team", "did you mean vision?");
    }

    [Fact]
    public async Task A_token_is_shown_once_and_its_file_holds_the_hash_alone()
    {
        var file = Path.Combine(_folder, "tokens");
        var call = await Divco.RunAsync("token", "alice", "--role", "operator", "--file", file);
        Assert.Equal(0, call.Code);
        var token = call.Out.Trim();
        Assert.Equal([AccessToken.CreateLine("alice", AccessRole.Operator, token)], File.ReadAllLines(file));
        Assert.DoesNotContain(token, File.ReadAllText(file), StringComparison.Ordinal);

        Assert.Equal(2, (await Divco.RunAsync("token", "alice", "--file", file)).Code);
        Assert.Equal(2, (await Divco.RunAsync("token", "bob", "--role", "king", "--file", file)).Code);
        Assert.Equal(2, (await Divco.RunAsync("certs", "--host", "no host!")).Code);
        Assert.Single(File.ReadAllLines(file));
    }

    [Fact]
    public void A_token_is_not_sent_in_plain_over_a_network()
    {
        var refused = Assert.Throws<ClientException>(() =>
            new Credentials(null, "divco_secret").For(new Uri("http://192.0.2.1:7400"))
        );
        Assert.Equal(StatusCode.InvalidArgument, refused.StatusCode);
        Assert.DoesNotContain("divco_secret", refused.Message, StringComparison.Ordinal);
        Assert.Equal("divco_secret", new Credentials(null, "divco_secret").For(new Uri("http://127.0.0.1:7400")).Token);
        Assert.Equal(
            "divco_secret",
            new Credentials(null, "divco_secret").For(new Uri("https://192.0.2.1:7400")).Token
        );
    }

    private static IEnumerable<string> Purposes(X509Certificate2 certificate) =>
        certificate
            .Extensions.OfType<X509EnhancedKeyUsageExtension>()
            .Single()
            .EnhancedKeyUsages.Cast<System.Security.Cryptography.Oid>()
            .Select(purpose => purpose.Value!);

    private static bool Chain(X509Certificate2 leaf, X509Certificate2 authority)
    {
        using var chain = new X509Chain();
        chain.ChainPolicy.TrustMode = X509ChainTrustMode.CustomRootTrust;
        chain.ChainPolicy.CustomTrustStore.Add(authority);
        chain.ChainPolicy.RevocationMode = X509RevocationMode.NoCheck;
        return chain.Build(leaf);
    }

    private X509Certificate2 Load(string name) =>
        X509CertificateLoader.LoadCertificateFromFile(Path.Combine(_folder, $"{name}.crt"));
}
