using System.Net;
using System.Security.Cryptography.X509Certificates;
using DivCo.EndToEnd.Tests.Processes;
using DivCo.Formats;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests that a server refuses clients and other servers without valid credentials, and logs the reason.</summary>
public sealed class RefusalTests
{
    [Fact]
    public async Task A_default_start_listens_on_loopback_alone()
    {
        await using var scenario = new Scenario();
        var server = await scenario.Server("only");
        var sockets = ListeningSockets.List(server.Process.Id);
        Assert.Equal(5, sockets.Count);
        Assert.All(sockets, socket => Assert.True(IPAddress.IsLoopback(socket.Address), $"{socket}"));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Peers_and_people_without_the_right_certificate_or_token_are_refused_and_logged()
    {
        await using var scenario = new Scenario();
        var tls = await scenario.Secure("viewer");
        var expired = AccessToken.Create([.. Enumerable.Repeat((byte)7, 32)]);
        await File.AppendAllTextAsync(
            scenario.TokenFile(),
            AccessToken.CreateLine(
                "earlier",
                AccessRole.Operator,
                expired,
                TimeProvider.System.GetUtcNow().AddSeconds(-1)
            ) + "\n",
            TestContext.Current.CancellationToken
        );
        (await scenario.Run("certs", "--to", "foreign")).MustSucceed();
        var server = await scenario.Server(
            "north",
            devices: 0,
            options: ["--tls", tls, "--tokens", scenario.TokenFile()]
        );
        await RefusesPeers(server, tls, Path.Combine(scenario.Folder, "foreign"));
        await RefusesPeople(scenario, server, expired);
        await RefusesSilos(scenario, server, tls);
        (await scenario.Run("list")).MustSucceed();
    }

    /// <summary>Checks that the ports of the exchange, of the silo, and of the silo's clients refuse strangers.</summary>
    private static async Task RefusesPeers(Server server, string tls, string foreign)
    {
        using var ours = new Authority(tls);
        using var theirs = new Authority(foreign);
        using var silo = X509Certificate2.CreateFromPemFile(
            Path.Combine(tls, "silo.crt"),
            Path.Combine(tls, "silo.key")
        );
        var exchange = IPEndPoint.Parse(server.Exchange!.Authority);
        int[] known = [server.Address.Port, server.Admin.Port];
        var ports = ListeningSockets.List(server.Process.Id).Where(port => !known.Contains(port.Port)).ToList();
        Assert.Equal(3, ports.Count);
        Assert.Contains(exchange, ports);
        (string Reason, X509Certificate2? Certificate)[] strangers =
        [
            ("sent no certificate", null),
            ("expired or not valid yet", ours.Issue(until: -1)),
            ("not issued by the cluster's authority", theirs.Issue()),
            ("lacks the DNS name", ours.Issue("localhost")),
        ];
        foreach (var port in ports)
        {
            foreach (var (reason, certificate) in strangers)
            {
                using var probe = new TlsProbe();
                Assert.False(await probe.Tls(port, certificate), $"{reason} at {port}");
                await Logged(server, probe.From, reason);
            }

            using var plain = new TlsProbe();
            Assert.False(await plain.Plain(port));
            await Logged(server, plain.From, "No TLS with");
        }

        Array.ForEach(strangers, stranger => stranger.Certificate?.Dispose());
        using var friend = new TlsProbe();
        Assert.True(await friend.Tls(exchange, silo));
    }

    private static async Task RefusesPeople(Scenario scenario, Server server, string expired)
    {
        var spec = scenario.Write("tiny.yaml", Specs.Tiny());
        var known = scenario.Identity!;

        // Delete the key that identifies the user who runs the server. Now the commands count as those of another user.
        foreach (var folder in LocalKey.Folders())
        {
            File.Delete(Path.Combine(folder, $"{server.Address.Port}"));
        }

        MustBeRefused(await scenario.Run("submit", spec), "requires submitter");
        await Logged(server, "holder at", "Submit was denied: holder has the role viewer");
        (string Token, string Reason)[] strangers =
        [
            ("", "has no token"),
            ("divco_guessed", "unknown token"),
            (expired, "expired at"),
        ];
        foreach (var (token, reason) in strangers)
        {
            scenario.Identity = known with { Token = token };
            MustBeRefused(await scenario.Run("list"), reason);
            await Logged(server, "unknown caller at", reason);
        }

        // A client that trusts a different certificate authority must not send its token to this server.
        scenario.Identity = known with { Authority = Path.Combine(scenario.Folder, "foreign", "ca.crt") };
        Assert.NotEqual(0, (await scenario.Run("list")).ExitCode);
        scenario.Identity = known;

        using var plain = new TlsProbe();
        Assert.False(await plain.Plain(IPEndPoint.Parse(server.Address.Authority)));
        await Logged(server, plain.From, "No TLS with");
    }

    private static async Task RefusesSilos(Scenario scenario, Server server, string tls)
    {
        using var ours = new Authority(tls);
        using var expired = ours.Issue(until: -1);
        using var otherRole = ours.Issue("localhost");
        (string Folder, string Reason)[] useless =
        [
            (ours.Copy(Path.Combine(scenario.Folder, "expired"), expired), "it is expired or not valid yet"),
            (
                ours.Copy(Path.Combine(scenario.Folder, "other-role"), otherRole),
                "it lacks the DNS name silo.divco.internal"
            ),
        ];
        int Refused() =>
            server.Process.Errors.Lines.Count(line => line.Contains("No TLS with", StringComparison.Ordinal));
        var before = Refused();
        var foreign = Stranger(scenario, "--tls", Path.Combine(scenario.Folder, "foreign"));
        var plain = Stranger(scenario);
        foreach (var (folder, reason) in useless)
        {
            var refused = Stranger(scenario, "--tls", folder);
            Assert.Equal(2, await refused.WaitForExit());
            Assert.Mentions(refused.Errors.Text, "silo.crt:", "reject", "'CN=stranger'");
            Assert.Contains(reason, refused.Errors.Text, StringComparison.Ordinal);
        }

        // These two servers find no error in their own settings, but the cluster refuses them.
        await foreign.WaitForLine("Rejected the certificate of the silo", Deadline.Training);
        await Deadline.Until(
            "both to be refused",
            () => Refused() >= before + 2,
            Deadline.Training,
            server.Process.ToString
        );
        await foreign.Kill();
        await plain.Kill();
    }

    private static DivcoProcess Stranger(Scenario scenario, params string[] options) =>
        scenario.Start(
            "stranger",
            Installation.Divco,
            [
                .. Installation.Serve,
                "--name",
                $"stranger-{Guid.NewGuid().ToString("N")[..8]}",
                "--role",
                "silo",
                "--records",
                scenario.Data,
                "--results",
                scenario.Results,
                "--devices",
                "cpu:0",
                "--exchange-port",
                "0",
                "--silo-port",
                "0",
                "--gateway-port",
                "0",
                "--admin-port",
                "0",
                .. options,
            ]
        );

    private static Task Logged(Server server, string who, string reason) =>
        Deadline.Until(
            $"{server.Name} to log that {who} was refused: {reason}",
            () =>
                server.Process.Errors.Lines.Any(line =>
                    line.Contains(who, StringComparison.Ordinal) && line.Contains(reason, StringComparison.Ordinal)
                ),
            instead: server.Process.ToString
        );

    private static void MustBeRefused(CommandResult call, string reason)
    {
        call.MustEndWith(1);
        Assert.Contains(reason, call.Errors, StringComparison.Ordinal);
    }
}
