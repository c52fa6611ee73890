using System.Security.Cryptography.X509Certificates;
using System.Text;
using DivCo.Deploy.Tests.Rendering;
using k8s.Models;

namespace DivCo.Deploy.Tests.Policy;

/// <summary>
/// Tests of the Secrets that the manifests use. The script deploy/kubernetes/secrets must create all of them, and no manifest may contain one itself.
/// </summary>
public sealed class SecretTests : IDisposable
{
    private readonly TemporaryFolder _keys = new();

    public void Dispose() => _keys.Dispose();

    [Fact]
    public async Task Every_key_that_is_asked_for_is_made_and_a_renewal_keeps_the_names()
    {
        var manifests = await Manifests.Render("local");
        await Tool.Run(Installation.Divco, ["token", "alice", "--file", Path.Combine(_keys, "tokens")]);
        await MakeSecrets("--host", "divco.example.com");
        var secrets = await MakeSecrets();

        Assert.Equal(
            manifests.Workloads.SelectMany(workload => workload.Pod.Volumes).SelectMany(Asked).Distinct().Order(),
            secrets.SelectMany(secret => secret.Data.Keys.Select(key => $"{secret.Metadata.Name}: {key}")).Order()
        );
        Assert.All(secrets, secret => Assert.Equal("team-a", secret.Metadata.NamespaceProperty));
        var tls = secrets.Single(secret => secret.Metadata.Name == "divco-tls");
        using var api = X509Certificate2.CreateFromPem(Encoding.ASCII.GetString(tls.Data["api.crt"]));
        Assert.All((string[])["divco.example.com", "divco-gateway.team-a.svc", "localhost"], host =>
            Assert.True(api.MatchesHostname(host), host)
        );
    }

    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task No_secret_is_among_the_manifests_nor_in_an_environment(string name)
    {
        var manifests = await Manifests.Render(name);
        Assert.Empty(manifests.Of<V1Secret>());
        Assert.All(manifests.Workloads, workload =>
        {
            Assert.Null(workload.Container.EnvFrom);
            Assert.All(workload.Container.Env, variable => Assert.Null(variable.ValueFrom?.SecretKeyRef));
        });
    }

    private static IEnumerable<string> Asked(V1Volume volume)
    {
        var plain = volume.Secret is { } secret ? secret.Items.Select(item => $"{secret.SecretName}: {item.Key}") : [];
        var projected = (volume.Projected?.Sources ?? []).SelectMany(source =>
            source.Secret.Items.Select(item => $"{source.Secret.Name}: {item.Key}")
        );
        return plain.Concat(projected);
    }

    private async Task<List<V1Secret>> MakeSecrets(params string[] options)
    {
        var path = $"PATH={Path.GetDirectoryName(Installation.Divco)}:{Environment.GetEnvironmentVariable("PATH")}";
        var script = Source.PathOf("deploy/kubernetes/secrets");
        return
        [
            .. new Manifests(
                await Tool.Run("env", [path, script, _keys, "--namespace", "team-a", .. options])
            ).Of<V1Secret>(),
        ];
    }
}
