using static DivCo.Cluster.Tests.Server.SiloCluster;

namespace DivCo.Cluster.Tests.Server;

/// <summary>Silo processes that accept only TLS.</summary>
[Trait("speed", "slow")]
public sealed class SiloTlsTests
{
    [Fact]
    public async Task Silos_and_a_client_with_certificates_of_one_authority_are_a_cluster()
    {
        using var certificates = new TestCertificates();
        using var folder = new TemporaryFolder();
        await using var cluster = new SiloCluster(certificates: certificates.Write(folder));
        var silos = await cluster.Start("a", "b");
        await cluster.Connect();
        var onA = await cluster.CreateCounterOn("a");
        var onB = await cluster.CreateCounterOn("b");
        Assert.Equal(1, await onA.Increment());
        Assert.Equal(1, await onB.Increment());

        await silos[0].Kill();
        Assert.Equal("b", await Eventually(onA.SiloName, _ => true));
        Assert.Equal(2, await onA.Increment());
    }

    [Fact]
    public async Task Clients_and_silos_without_a_certificate_of_the_authority_are_refused_and_the_silo_says_why()
    {
        using var certificates = new TestCertificates();
        using var strangers = new TestCertificates();
        using var folder = new TemporaryFolder();
        using var foreign = new TemporaryFolder();
        await using var cluster = new SiloCluster(certificates: certificates.Write(folder));
        var silos = await cluster.Start("a");

        using (var stranger = cluster.StartOutsider(strangers.Write(foreign)))
        {
            Assert.NotEqual(0, await stranger.WaitForExit());
            Assert.True(stranger.Errors.Contains("No TLS with", StringComparison.Ordinal), stranger.Errors);
            await WaitForRefusal(after: 0);
        }

        foreach (var identity in (string?[])[null, foreign.Path])
        {
            var said = silos[0].Errors.Length;
            using var patience = new CancellationTokenSource();
            var connecting = cluster.Connect(identity, patience.Token);
            await WaitForRefusal(after: said);
            await patience.CancelAsync();
            await Assert.ThrowsAnyAsync<Exception>(() => connecting);
        }

        await cluster.Connect();
        Assert.Equal(1, await cluster.Grains.GetGrain<ICounterGrain>("counter").Increment());

        Task WaitForRefusal(int after) =>
            Eventually(
                () => Task.FromResult(silos[0].Errors[after..]),
                errors => errors.Contains("No TLS with", StringComparison.Ordinal)
            );
    }
}
