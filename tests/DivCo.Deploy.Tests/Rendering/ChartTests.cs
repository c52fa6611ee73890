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
                "storage.class=nfs,storage.size=1Ti,datasets.claim=images,worker.replicas=5,worker.gpus=4",
                "redis.image=valkey:9,redis.storage.class=fast,redis.storage.size=2Gi,gateway.service.type=NodePort",
                "ingress.host=divco.example.com,ingress.className=nginx,ingress.tlsSecret=public,ingress.annotations.a=b",
                .. components.Select(it =>
                    $"{it}.nodeSelector.pool={it},{it}.tolerations[0].key={it},{it}.priorityClassName={it},{it}.podAnnotations.a={it},"
                    + $"{it}.resources.limits.memory=99Gi,{it}.affinity.podAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].topologyKey={it}"
                ),
            ]
        );
        Assert.All(chart.Workloads, workload =>
        {
            var pod = workload.Pod;
            string[] own =
            [
                pod.NodeSelector["pool"],
                pod.Tolerations[0].Key,
                pod.PriorityClassName,
                pod.Affinity.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0].TopologyKey,
                workload.Template.Metadata.Annotations["a"],
            ];
            Assert.All(own, value => Assert.Equal(workload.Component, value));
            Assert.Equal("login", Assert.Single(pod.ImagePullSecrets).Name);
            Assert.Equal("99Gi", $"{workload.Container.Resources.Limits["memory"]}");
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
        Assert.Equal(["worker", "nvidia.com/gpu"], worker.Pod.Tolerations.Select(it => it.Key));
        Assert.Contains(worker.Pod.Volumes, volume => volume.PersistentVolumeClaim?.ClaimName == "images");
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
    public async Task Without_GPUs_a_worker_has_a_device_for_each_core()
    {
        var worker = (await Manifests.Render("gpu", "worker.gpus=0,worker.cpus=3")).Workload("worker").Container;
        Assert.Equal($"divco-cluster:{Source.Version}", worker.Image);
        Assert.Contains("--devices=cpu:3", worker.Args);
        Assert.Equal(["cpu 3", "memory 6Gi"], worker.Resources.Limits.Select(it => $"{it.Key} {it.Value}").Order());
    }

    [Fact]
    public async Task All_servers_allow_code_but_only_the_workers_get_Python_and_its_data()
    {
        var chart = await Manifests.Render("local", Manifests.WithPython);
        Assert.All(chart.Workloads.Where(workload => workload.IsServer), workload =>
        {
            var isWorker = workload.Component == "worker";
            Assert.Contains(workload.Container.Env, it => it is { Name: "DIVCO_SERVER_ALLOW_CODE", Value: "true" });
            Assert.Equal(isWorker, workload.Container.Image == "mine:1");
            Assert.Equal(isWorker, workload.Pod.Volumes.Any(it => it.PersistentVolumeClaim?.ClaimName == "data"));
        });

        var worker = chart.Workload("worker");
        var home = worker.Container.Env.Single(it => it.Name == "HOME").Value;
        Assert.Equal("20Gi", $"{VolumeAt(home).EmptyDir.SizeLimit}");
        Assert.Equal("Memory", VolumeAt("/dev/shm").EmptyDir.Medium);
        Assert.True(VolumeAt("/data").PersistentVolumeClaim is { ClaimName: "data", ReadOnlyProperty: true });
        Assert.DoesNotContain("ALLOW_CODE", (await Manifests.Render("local")).Yaml, StringComparison.Ordinal);

        V1Volume VolumeAt(string path) =>
            worker.Pod.Volumes.Single(volume =>
                worker.Container.VolumeMounts.Any(mount => mount.Name == volume.Name && mount.MountPath == path)
            );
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
    [InlineData("python.allowCode=true", "python.image")]
    [InlineData("python.image=mine:1,python.mounts[0].claim=data,python.mounts[0].path=data", "path")]
    public async Task Values_that_would_have_no_effect_are_refused(string value, string named)
    {
        await Manifests.SkipIfToolsAreMissing();
        var refusal = await Assert.ThrowsAsync<InvalidOperationException>(() => Manifests.Render("gpu", value));
        Assert.Contains(named, refusal.Message.Split("exit code")[1], StringComparison.Ordinal);
    }

    [Fact]
    public async Task The_page_s_settings_for_GPU_nodes_give_the_same_workers_with_both_tools()
    {
        var section = Source.Read("docs/kubernetes.md").Split("\n## GPU nodes\n")[1];
        string Block(string title) => section.Split($"# {title}\n")[1].Split("```")[0];
        var helm = new Manifests(await RenderValues(Block("Helm: values.yaml")));
        var kustomize = await Manifests.Kustomize(Block("Kustomize: kustomization.yaml"));
        Assert.All((Workload[])[helm.Workload("worker"), kustomize.Workload("worker")], worker =>
        {
            Assert.Equal(
                (4, $"registry.example.com/divco-cluster-cuda:{Source.Version}"),
                (worker.Replicas, worker.Container.Image)
            );
            Assert.Equal(
                ["cpu 16", "memory 64Gi", "nvidia.com/gpu 4"],
                worker.Container.Resources.Limits.Select(it => $"{it.Key} {it.Value}").Order()
            );
        });

        static async Task<string> RenderValues(string values)
        {
            await Manifests.SkipIfToolsAreMissing();
            return await Tool.Run(
                "helm",
                ["template", Source.PathOf("deploy/kubernetes/chart"), "--values", "-"],
                values
            );
        }
    }
}
