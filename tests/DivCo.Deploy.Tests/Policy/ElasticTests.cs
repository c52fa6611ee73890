using DivCo.Deploy.Tests.Rendering;
using k8s;
using k8s.Models;

namespace DivCo.Deploy.Tests.Policy;

/// <summary>Workers that come and go with demand: KEDA starts them as Jobs, and Kueue can make them wait for their GPUs.</summary>
public sealed class ElasticTests
{
    private const string Values = "monitoring.enabled=true,elastic.enabled=true,elastic.queue=divco";

    [Fact]
    public async Task Jobs_have_the_workers_pod_template_and_end_themselves()
    {
        var manifests = await Manifests.Render("gpu", Values);
        var jobs = Assert.Single(manifests.Of<ScaledJob>()).Spec;
        var worker = (await Manifests.Render("gpu", "monitoring.enabled=true")).Workload("worker");
        Assert.DoesNotContain(manifests.Workloads, workload => workload.Component == "worker");
        Assert.Equal(
            KubernetesYaml.Serialize(worker.Template).Split('\n'),
            KubernetesYaml
                .Serialize(jobs.JobTargetRef.Template)
                .Split('\n')
                .Where(line => !line.Contains("--idle-minutes"))
        );
        Assert.Contains("--idle-minutes=10", jobs.JobTargetRef.Template.Spec.Containers.Single().Args);
    }

    [Theory]
    [InlineData("a", 3, "8")]
    [InlineData("b", 2, "3")]
    public async Task Each_group_scales_by_its_own_demand(string group, int workers, string devices)
    {
        var manifests = await Manifests.Render("gpu", Values, Manifests.TwoGroups);
        var jobs = Assert.Single(manifests.Of<ScaledJob>(), it => it.Metadata.Name == $"divco-worker-{group}").Spec;
        var trigger = Assert.Single(jobs.Triggers).Metadata;
        Assert.Equal(workers, jobs.MaxReplicaCount);
        Assert.Equal(devices, trigger["threshold"]);
        Assert.Equal($$"""sum(divco_device_wanted{namespace="team-a", divco_group="{{group}}"})""", trigger["query"]);
    }

    /// <summary>If a disruption budget with maxUnavailable selects the pod of a Job, Kubernetes refuses to evict the pod.</summary>
    [Fact]
    public async Task No_disruption_budget_selects_the_pods_of_Jobs()
    {
        var manifests = await Manifests.Render("gpu", Values);
        var labels = Assert.Single(manifests.Of<ScaledJob>()).Spec.JobTargetRef.Template.Metadata.Labels;
        Assert.DoesNotContain(manifests.Of<V1PodDisruptionBudget>(), budget => budget.Spec.Selector.Selects(labels));
    }

    [Fact]
    public async Task The_example_of_a_queue_covers_what_a_worker_requests()
    {
        var jobs = Assert.Single((await Manifests.Render("gpu", Values)).Of<ScaledJob>());
        var queues = Source.Read("deploy/kubernetes/kueue-queues.yaml");
        var queue = jobs.Metadata.Labels["kueue.x-k8s.io/queue-name"];
        Assert.Contains($"kind: LocalQueue\nmetadata:\n  name: {queue}\n", queues, StringComparison.Ordinal);
        var resources = jobs.Spec.JobTargetRef.Template.Spec.Containers.Single().Resources;
        Assert.All(resources.Limits.Keys.Union(resources.Requests.Keys), resource =>
            Assert.Contains($"{{name: {resource}, nominalQuota: ", queues, StringComparison.Ordinal)
        );
    }
}
