using System.Text.Json.Nodes;
using k8s;
using k8s.Models;

namespace DivCo.Deploy.Tests.Rendering;

/// <summary>Tests of the chart's values, and of the manifests for Kustomize that are rendered from it.</summary>
public sealed class ChartTests
{
    /// <summary>If this test fails, run deploy/kubernetes/manifests/render.</summary>
    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task Kustomize_installs_the_chart_s_objects_except_the_claim(string name)
    {
        var folder = $"deploy/kubernetes/manifests/{name}";
        var kustomize = await Manifests.Kustomize($"resources: [{folder}]");
        var claim = new Manifests(Source.Read($"{folder}/claim.yaml"));
        Assert.Empty(kustomize.Of<V1PersistentVolumeClaim>());
        var expected = ToJson((await Manifests.Render(name)).Objects);
        var found = ToJson(kustomize.Objects.Concat(claim.Objects));
        Assert.Equal(expected.Keys.Order(), found.Keys.Order());
        Assert.All(expected, it => Assert.True(JsonNode.DeepEquals(it.Value, found[it.Key])));

        static Dictionary<string, JsonNode?> ToJson(IEnumerable<IKubernetesObject<V1ObjectMeta>> objects) =>
            objects.ToDictionary(
                it => $"{it.Kind} {it.Metadata.Name}",
                it => JsonNode.Parse(KubernetesJson.Serialize(it))
            );
    }

    [Fact]
    public async Task Every_value_arrives()
    {
        string[] components = ["gateway", "control", "worker", "redis"];
        var chart = await Manifests.Render(
            "gpu",
            [
                "image.repository=registry.example.com:5000/divco,image.tag=7.8.9,image.pullPolicy=Always",
                "imagePullSecrets[0].name=login,env[0].name=COLOUR,env[0].value=blue",
                "storage.class=nfs,storage.size=1Ti,worker.replicas=5,worker.gpus=4",
                "redis.image=valkey:9,redis.storage.class=fast,redis.storage.size=2Gi,gateway.service.type=NodePort",
                "ingress.host=divco.example.com,ingress.className=nginx,ingress.tlsSecret=public,ingress.annotations.a=b",
                .. components.Select(it => $"{it}.podTemplate.spec.tolerations[0].key={it}"),
            ]
        );
        Assert.All(chart.Workloads, workload =>
        {
            var pod = workload.Pod;
            Assert.Equal(workload.Component, pod.Tolerations[^1].Key);
            Assert.Equal("login", Assert.Single(pod.ImagePullSecrets).Name);
            Assert.Equal(workload.IsServer, workload.Container.Env.Any(it => it is { Name: "COLOUR", Value: "blue" }));
        });
        Assert.Equal(
            [
                "registry.example.com:5000/divco:7.8.9",
                "registry.example.com:5000/divco:7.8.9",
                "registry.example.com:5000/divco-cuda:7.8.9",
                "valkey:9",
            ],
            components.Select(it => chart.Workload(it).Container.Image)
        );

        var worker = chart.Workload("worker");
        var limits = worker.Container.Resources.Limits;
        Assert.Equal((5, "Always"), (worker.Replicas, worker.Container.ImagePullPolicy));
        Assert.Equal(("4", "16"), ($"{limits["nvidia.com/gpu"]}", $"{limits["cpu"]}"));
        Assert.Equal(["nvidia.com/gpu", "worker"], worker.Pod.Tolerations.Select(it => it.Key));
        Assert.Equal(
            [("nfs", "1Ti"), ("fast", "2Gi")],
            chart
                .Of<V1PersistentVolumeClaim>()
                .Concat(Assert.Single(chart.Of<V1StatefulSet>()).Spec.VolumeClaimTemplates)
                .Select(claim => (claim.Spec.StorageClassName, $"{claim.Spec.Resources.Requests["storage"]}"))
        );

        var ingress = Assert.Single(chart.Of<V1Ingress>());
        var service = Assert.Single(chart.Of<V1Service>(), it => it.Spec.Type == "NodePort");
        Assert.Equal(
            ("divco.example.com", "nginx", "public", "b"),
            (
                ingress.Spec.Rules[0].Host,
                ingress.Spec.IngressClassName,
                ingress.Spec.Tls[0].SecretName,
                ingress.Metadata.Annotations["a"]
            )
        );
        Assert.Equal(service.Metadata.Name, ingress.Spec.Rules[0].Http.Paths[0].Backend.Service.Name);
    }

    [Fact]
    public async Task Several_trials_can_share_each_GPU()
    {
        var worker = (await Manifests.Render("gpu", "worker.gpus=2,worker.trialsPerGpu=3"))
            .Workload("worker")
            .Container;
        Assert.Contains("--devices=cuda:0,1,0,1,0,1", worker.Args);
        Assert.Equal("2", $"{worker.Resources.Limits["nvidia.com/gpu"]}");
    }

    [Fact]
    public async Task Without_GPUs_a_worker_has_a_device_for_each_core()
    {
        var worker = (await Manifests.Render("gpu", "worker.gpus=0,worker.cpus=3")).Workload("worker").Container;
        Assert.Equal($"divco-cluster:{Source.Version}", worker.Image);
        Assert.Contains("--devices=cpu:3", worker.Args);
        Assert.Equal(["cpu 3", "memory 6Gi"], worker.Resources.Limits.Select(it => $"{it.Key} {it.Value}").Order());
    }

    [Fact]
    public async Task Servers_only_allow_code_if_the_values_do()
    {
        var chart = await Manifests.Render("local", "allowCode=true");
        Assert.All(chart.Workloads.Where(workload => workload.IsServer), workload =>
            Assert.Equal("true", workload.Variable("DIVCO_SERVER_ALLOW_CODE"))
        );
        Assert.DoesNotContain("ALLOW_CODE", (await Manifests.Render("local")).Yaml, StringComparison.Ordinal);
    }

    [Fact]
    public async Task All_servers_can_read_the_volume_of_networks()
    {
        var chart = await Manifests.Render("local", "networks.configMap.name=mine");
        Assert.All(chart.Workloads.Where(workload => workload.IsServer), workload =>
        {
            var folder = workload.Variable("DIVCO_NETWORKS");
            Assert.Equal("mine", workload.VolumeAt(folder).ConfigMap.Name);
            Assert.True(workload.Container.VolumeMounts.Single(it => it.MountPath == folder).ReadOnlyProperty);
        });
    }

    [Fact]
    public async Task An_existing_claim_and_an_existing_Redis_replace_the_chart_s()
    {
        var chart = await Manifests.Render("gpu", "storage.existingClaim=mine,redis.address=db:6380,redis.user=me");
        Assert.Empty(chart.Of<V1PersistentVolumeClaim>());
        Assert.DoesNotContain(chart.Objects, it => it.Metadata.Name == "divco-redis");
        Assert.All(chart.Workloads, workload =>
        {
            Assert.Contains(workload.Pod.Volumes, volume => volume.PersistentVolumeClaim?.ClaimName == "mine");
            Assert.Contains(workload.Container.Env, it => it is { Name: "DIVCO_SERVER_REDIS", Value: "db:6380" });
            Assert.Contains(workload.Container.Env, it => it is { Name: "DIVCO_SERVER_REDIS_USER", Value: "me" });
        });
        Assert.Contains(chart.Of<V1NetworkPolicy>().SelectMany(policy => policy.Spec.Egress), rule =>
            rule is { To: null, Ports: [{ Port.Value: "6380" }] }
        );
    }

    [Theory]
    [InlineData("gpu=4", "gpu")]
    [InlineData("worker.gpu=4", "gpu")]
    [InlineData("worker.gpus=-1", "gpus")]
    [InlineData("env[0].name=A,env[0].value=500", "value")]
    [InlineData("elastic.enabled=true", "monitoring.enabled")]
    [InlineData("elastic.queue=divco", "elastic.enabled")]
    [InlineData("workerGroups.A100.gpus=4", "A100")]
    [InlineData("workerGroups.a.gpu=4", "gpu")]
    [InlineData("worker.podTemplate.nodeSelector.a=b", "nodeSelector")]
    [InlineData("worker.podTemplate.spec.containers[0].name=worker", "'server'")]
    [InlineData("worker.podTemplate.spec.containers[0].image=mine:1", "'name'")]
    public async Task Values_that_would_have_no_effect_are_refused(string value, string named)
    {
        await Manifests.SkipIfToolsAreMissing();
        var refusal = await Assert.ThrowsAsync<InvalidOperationException>(() => Manifests.Render("gpu", value));
        Assert.Contains(named, refusal.Message.Split("exit code")[1], StringComparison.Ordinal);
    }

    [Fact]
    public async Task The_page_s_settings_for_GPU_nodes_give_four_workers_with_four_GPUs()
    {
        var worker = (await RenderSection("GPU nodes")).Group("default");
        Assert.Equal(4, worker.Replicas);
        Assert.Equal($"registry.example.com/divco-cluster-cuda:{Source.Version}", worker.Container.Image);
        Assert.Equal(
            ["cpu 16", "memory 64Gi", "nvidia.com/gpu 4"],
            worker.Container.Resources.Limits.Select(it => $"{it.Key} {it.Value}").Order()
        );
    }

    [Fact]
    public async Task The_page_s_groups_have_their_own_nodes()
    {
        var chart = await RenderSection("Worker groups");
        Assert.Equal("l4", chart.Group("l4").Pod.NodeSelector["gpu"]);
        Assert.Null(chart.Group("a100").Pod.NodeSelector);
    }

    private static Task<Manifests> RenderSection(string heading)
    {
        var section = Source.Read("docs/kubernetes.md").Split($"\n## {heading}\n")[1];
        return Manifests.RenderValues(section.Split("# Helm: values.yaml\n")[1].Split("```")[0]);
    }
}
