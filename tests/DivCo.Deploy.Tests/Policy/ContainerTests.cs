using DivCo.Deploy.Tests.Rendering;
using k8s.Models;

namespace DivCo.Deploy.Tests.Policy;

/// <summary>Rules for every container: the restricted pod security standard, probes, and resource limits.</summary>
public sealed class ContainerTests
{
    private static readonly string[] _probed = ["/health/startup", "/health/ready", "/health/live"];

    [Theory]
    [InlineData("local")]
    [InlineData("gpu")]
    [InlineData("gpu", Manifests.TwoGroups)]
    public async Task Every_container_is_restricted(string name, params string[] values)
    {
        var manifests = await Manifests.Render(name, values);
        Assert.All(manifests.Workloads, workload =>
        {
            var pod = workload.Pod.SecurityContext;
            Assert.True(pod.RunAsNonRoot);
            Assert.True(pod.RunAsUser > 0 && pod.RunAsGroup > 0 && pod.FsGroup == pod.RunAsGroup);
            Assert.Equal("RuntimeDefault", pod.SeccompProfile.Type);
            Assert.All(
                workload.Pod.Containers.Concat(workload.Pod.InitContainers ?? []).Select(it => it.SecurityContext),
                container =>
                {
                    Assert.False(container.AllowPrivilegeEscalation);
                    Assert.True(container.ReadOnlyRootFilesystem);
                    Assert.Null(container.Privileged);
                    Assert.Equal(["ALL"], container.Capabilities.Drop);
                    Assert.Null(container.Capabilities.Add);
                }
            );
            Assert.True(workload.Pod is { HostNetwork: null, HostPID: null, HostIPC: null, EnableServiceLinks: false });
            Assert.All(workload.Pod.Volumes, volume =>
                Assert.True(
                    volume.ConfigMap is not null
                        || volume.Secret is not null
                        || volume.Projected is not null
                        || volume.EmptyDir is not null
                        || volume.PersistentVolumeClaim is not null,
                    volume.Name
                )
            );
        });
    }

    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task Every_container_has_its_three_probes_at_a_port_it_has(string name)
    {
        var manifests = await Manifests.Render(name);
        Assert.All(manifests.Workloads, workload =>
        {
            V1Probe[] probes =
            [
                workload.Container.StartupProbe,
                workload.Container.ReadinessProbe,
                workload.Container.LivenessProbe,
            ];
            Assert.All(probes, Assert.NotNull);
            if (workload.IsServer)
            {
                Assert.Equal(_probed, probes.Select(probe => probe.HttpGet.Path));
                Assert.All(probes, probe => Assert.Equal("admin", probe.HttpGet.Port.Value));
                Assert.Equal(7402, workload.PortOf("admin"));
            }
        });
    }

    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task Every_container_has_requests_and_limits(string name)
    {
        var manifests = await Manifests.Render(name);
        Assert.All(manifests.Workloads, workload =>
        {
            var requests = workload.Container.Resources.Requests;
            var limits = workload.Container.Resources.Limits;
            Assert.All((string[])["cpu", "memory"], what =>
            {
                // Kubernetes uses the limit for a missing request.
                var request = requests.TryGetValue(what, out var given) ? given : limits[what];
                Assert.True(request.ToDecimal() > 0 && request.ToDecimal() <= limits[what].ToDecimal(), what);
            });
        });
    }

    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task A_gateway_can_change_only_the_uploads(string name)
    {
        var gateway = (await Manifests.Render(name)).Workload("gateway");
        Assert.Equal(
            ".uploads",
            gateway
                .Container.VolumeMounts.Single(mount => mount is { Name: "results", ReadOnlyProperty: not true })
                .SubPath
        );
    }

    /// <summary>The kubelet evicts a pod that exceeds a limit on a disk. In memory, the write fails instead.</summary>
    [Fact]
    public async Task A_worker_has_no_limit_that_the_kubelet_enforces_by_an_eviction()
    {
        var worker = (await Manifests.Render("gpu")).Workload("worker");
        var scratch = worker.VolumeAt(worker.Variable("TMPDIR"));
        Assert.True(scratch.EmptyDir is { Medium: null, SizeLimit: null });
        Assert.Equal("20", worker.Variable("DIVCO_SERVER_SCRATCH_GIGABYTES"));
        Assert.Equal(20_000_000_000m, worker.Container.Resources.Requests["ephemeral-storage"].ToDecimal());
        Assert.DoesNotContain(worker.Container.Resources.Limits, limit => limit.Key == "ephemeral-storage");
        Assert.All(worker.Pod.Volumes.Where(volume => volume.Name != scratch.Name), volume =>
            Assert.True(volume.EmptyDir is null or { Medium: "Memory", SizeLimit: not null }, volume.Name)
        );
    }

    /// <summary>A silo may need 5 s to hand over its trials, 300 s to save them, and 15 s to leave the cluster.</summary>
    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task The_grace_period_is_longer_than_a_shutdown_takes(string name)
    {
        var manifests = await Manifests.Render(name);
        Assert.All(manifests.Workloads.Where(workload => workload.IsServer), workload =>
            Assert.True(
                workload.Pod.TerminationGracePeriodSeconds
                    >= 5 + 300 + 15 + (workload.Container.Lifecycle?.PreStop?.Sleep.Seconds ?? 0) + 10
            )
        );
    }

    /// <summary>A pod that requests no GPU still sees all GPUs of its node, unless NVIDIA_VISIBLE_DEVICES is set to "void".</summary>
    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task A_pod_without_a_GPU_request_sees_no_GPU(string name)
    {
        var manifests = await Manifests.Render(name);
        Assert.All(manifests.Workloads.Where(workload => workload.IsServer), workload =>
        {
            var isVoid = workload.Container.Env.Any(variable =>
                variable is { Name: "NVIDIA_VISIBLE_DEVICES", Value: "void" }
            );
            Assert.Equal(workload.Container.Resources.Limits.ContainsKey("nvidia.com/gpu"), !isVoid);
            Assert.Equal(
                workload.Container.Args.Any(word => word.StartsWith("--devices=cuda:", StringComparison.Ordinal)),
                !isVoid
            );
        });
        Assert.Equal(
            !name.StartsWith("local", StringComparison.Ordinal),
            manifests.Workload("worker").Container.Resources.Limits.ContainsKey("nvidia.com/gpu")
        );
    }
}
