using k8s.Models;

namespace DivCo.Deploy.Tests.Rendering;

/// <summary>Tests that the objects in rendered overlays match their types and schemas.</summary>
public sealed class RenderTests
{
    [Theory]
    [MemberData(nameof(Overlay.All), MemberType = typeof(Overlay))]
    public async Task An_overlay_renders_and_loads_strictly(string name)
    {
        var overlay = await Overlay.Render(name);
        Assert.Equal(
            ["control", "gateway", "redis", "worker"],
            overlay.Workloads.Select(workload => workload.Component).Order()
        );
        Assert.Equal("divco", Assert.Single(overlay.Of<V1Namespace>()).Metadata.Name);
        Assert.All(overlay.Objects, it =>
            Assert.Equal(it is V1Namespace or V1PriorityClass ? null : "divco", it.Metadata.NamespaceProperty)
        );
        Assert.Equal(
            overlay.Objects.Count,
            overlay.Objects.Select(it => (it.Kind, it.Metadata.Name)).Distinct().Count()
        );
    }

    [Fact]
    public async Task Loading_strictly_finds_a_field_that_is_not_there()
    {
        var overlay = await Overlay.Render("local");
        var misspelt = overlay.Yaml.Replace(
            "readOnlyRootFilesystem:",
            "readonlyRootFilesystem:",
            StringComparison.Ordinal
        );
        Assert.NotEqual(overlay.Yaml, misspelt);
        Assert.ThrowsAny<Exception>(() =>
            k8s.KubernetesYaml.LoadAllFromString(misspelt, CustomResources.Types, strict: true)
        );
    }

    [Theory]
    [MemberData(nameof(Overlay.All), MemberType = typeof(Overlay))]
    public async Task Every_object_is_as_its_schema_says(string name)
    {
        var overlay = await Overlay.Render(name);
        var said = await Schema.Check(overlay.Yaml);
        Assert.Equal($"{overlay.Objects.Count} objects match their schemas", said.Trim());
    }

    [Fact]
    public async Task The_schemas_find_what_is_wrong()
    {
        var overlay = await Overlay.Render("local");
        var wrong = overlay.Yaml.Replace("replicas: 1", "replicas: one", StringComparison.Ordinal);
        var refusal = await Assert.ThrowsAsync<InvalidOperationException>(() => Schema.Check(wrong));
        Assert.Contains("data/spec/replicas must be integer", refusal.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task The_README_s_example_of_own_settings_renders_and_sets_them()
    {
        var example = Source.Read("docs/kubernetes.md").Split("```yaml\n# kustomization.yaml\n")[1].Split("```")[0];
        var overlay = await Overlay.RenderOwn(example);
        Assert.Equal("nfs", Assert.Single(overlay.Of<V1PersistentVolumeClaim>()).Spec.StorageClassName);
        var worker = overlay.Workload("worker");
        Assert.Equal(4, worker.Replicas);
        Assert.Equal("4", $"{worker.Container.Resources.Limits["nvidia.com/gpu"]}");
        Assert.StartsWith("registry.example.com/divco-cluster:", worker.Container.Image, StringComparison.Ordinal);
        Assert.Contains(worker.Pod.Volumes, volume => volume.PersistentVolumeClaim?.ClaimName == "divco-datasets");
        await Schema.Check(overlay.Yaml);
    }

    /// <summary>
    /// The GPUs of one process exchange gradients directly. With one pod
    /// per GPU, gradients would go through the network even within a node.
    /// </summary>
    [Theory]
    [InlineData("gpu")]
    [InlineData("elastic")]
    [InlineData("kueue")]
    public async Task A_worker_has_all_GPUs_of_its_node(string name)
    {
        var overlay = await Overlay.Render(name);
        var worker = overlay.Workloads.Single(workload => workload.Component == "worker").Container;
        Assert.Contains("cuda:all", worker.Args);
        Assert.Equal("8", worker.Resources.Limits["nvidia.com/gpu"].ToString());
    }

    /// <summary>
    /// Later versions of Kubernetes may no longer support alpha and beta APIs. KEDA is an exception, because it has no stable API yet.
    /// </summary>
    [Theory]
    [MemberData(nameof(Overlay.All), MemberType = typeof(Overlay))]
    public async Task Only_stable_API_versions_are_used(string name)
    {
        var overlay = await Overlay.Render(name);
        string[] versions =
        [
            "v1",
            "apps/v1",
            "networking.k8s.io/v1",
            "policy/v1",
            "scheduling.k8s.io/v1",
            "monitoring.coreos.com/v1",
            "keda.sh/v1alpha1",
        ];
        Assert.All(overlay.Objects, it => Assert.Contains(it.ApiVersion, versions));
    }
}
