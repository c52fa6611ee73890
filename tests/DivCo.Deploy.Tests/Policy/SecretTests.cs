using DivCo.Deploy.Tests.Containers;
using DivCo.Deploy.Tests.Rendering;
using DivCo.EndToEnd.Tests.Processes;
using k8s.Models;

namespace DivCo.Deploy.Tests.Policy;

/// <summary>
/// Tests of the Secrets that the manifests use. The script deploy/kubernetes/secrets must create all of them, and no manifest may contain one itself.
/// </summary>
public sealed class SecretTests(Cluster cluster) : IClassFixture<Cluster>
{
    [Theory]
    [MemberData(nameof(Overlay.All), MemberType = typeof(Overlay))]
    public async Task Every_key_that_is_asked_for_is_made(string name)
    {
        var overlay = await Overlay.Render(name);
        var made = (await cluster.Secrets())
            .SelectMany(secret => secret.Value.Keys.Select(key => $"{secret.Key}: {key}"))
            .Order();
        var asked = overlay.Workloads.SelectMany(workload => workload.Pod.Volumes).SelectMany(Asked).Distinct().Order();
        Assert.Equal(made, asked);
    }

    [Theory]
    [MemberData(nameof(Overlay.All), MemberType = typeof(Overlay))]
    public async Task No_secret_is_among_the_manifests_nor_in_an_environment(string name)
    {
        var overlay = await Overlay.Render(name);
        Assert.Empty(overlay.Of<V1Secret>());
        Assert.All(overlay.Workloads, workload =>
        {
            Assert.Null(workload.Container.EnvFrom);
            Assert.All(workload.Container.Env, variable => Assert.Null(variable.ValueFrom?.SecretKeyRef));
        });
    }

    [Fact]
    public async Task Another_run_adds_a_token_for_another_user()
    {
        await cluster.Secrets();
        using var script = new DivcoProcess(
            "secrets",
            Source.PathOf("deploy/kubernetes/secrets"),
            [cluster.Keys, "--user", "alice", "--user", "bob"],
            new Dictionary<string, string>(),
            cluster.Folder
        );
        Assert.True(await script.WaitForExit() == 0, $"{script}");
        Assert.Single(script.Errors.Lines, line => line.StartsWith("divco_", StringComparison.Ordinal));
        Assert.Mentions(script.Errors.Text, "alice", "already");
        Assert.Equal(
            ["alice", "bob"],
            File.ReadLines(Path.Combine(cluster.Keys, "tokens")).Select(line => line.Split(' ')[0])
        );
    }

    private static IEnumerable<string> Asked(V1Volume volume)
    {
        var plain = volume.Secret is { } secret ? secret.Items.Select(item => $"{secret.SecretName}: {item.Key}") : [];
        var projected = (volume.Projected?.Sources ?? []).SelectMany(source =>
            source.Secret.Items.Select(item => $"{source.Secret.Name}: {item.Key}")
        );
        return plain.Concat(projected);
    }
}
