using DivCo.Deploy.Tests.Rendering;
using k8s;
using k8s.Models;

namespace DivCo.Deploy.Tests.Policy;

/// <summary>Workers that come and go with demand: KEDA starts them as Jobs, and Kueue can make them wait for their GPUs.</summary>
public sealed class ElasticTests
{
    [Theory]
    [InlineData("elastic")]
    [InlineData("kueue")]
    public async Task Jobs_have_the_workers_pod_template_and_end_themselves(string name)
    {
        var overlay = await Overlay.Render(name);
        var jobs = Assert.Single(overlay.Of<ScaledJob>()).Spec;
        var worker = overlay.Workload("worker");
        Assert.Equal(0, worker.Replicas);
        Assert.Equal(KubernetesYaml.Serialize(worker.Template), KubernetesYaml.Serialize(jobs.JobTargetRef.Template));
        Assert.Contains(worker.Container.Args, word => word.StartsWith("--idle-minutes=", StringComparison.Ordinal));
        var trigger = Assert.Single(jobs.Triggers).Metadata;
        Assert.Equal($"{worker.Container.Resources.Limits["nvidia.com/gpu"]}", trigger["threshold"]);
        Assert.Contains(worker.Container.Env, variable => variable is { Name: "DIVCO_SERVER_METRICS", Value: "true" });
    }

    /// <summary>A Job replaces a deleted pod with a new pod of the same version, so an upgrade has to delete the Jobs too.</summary>
    [Fact]
    public async Task The_command_for_upgrades_selects_the_Jobs_of_workers()
    {
        var labels = Assert.Single((await Overlay.Render("kueue")).Of<ScaledJob>()).Metadata.Labels;
        Assert.Equal("worker", labels["app.kubernetes.io/component"]);
        Assert.Contains(
            "delete job,pod -l app.kubernetes.io/component=worker",
            Source.Read("docs/kubernetes.md"),
            StringComparison.Ordinal
        );
    }

    /// <summary>If a disruption budget with maxUnavailable selects the pod of a Job, Kubernetes refuses to evict the pod.</summary>
    [Fact]
    public async Task No_disruption_budget_selects_the_pods_of_Jobs()
    {
        var overlay = await Overlay.Render("elastic");
        Dictionary<string, string> labels = new(overlay.Workload("worker").Labels)
        {
            ["batch.kubernetes.io/job-name"] = "divco-worker-x7k2p",
        };
        Assert.DoesNotContain(overlay.Of<V1PodDisruptionBudget>(), budget => budget.Spec.Selector.Selects(labels));
    }

    [Fact]
    public async Task The_example_of_a_queue_covers_what_a_worker_requests()
    {
        var overlay = await Overlay.Render("kueue");
        var queues = Source.Read("deploy/kubernetes/overlays/kueue/queues.yaml");
        var queue = Assert.Single(overlay.Of<ScaledJob>()).Metadata.Labels["kueue.x-k8s.io/queue-name"];
        Assert.Contains($"kind: LocalQueue\nmetadata:\n  name: {queue}\n", queues, StringComparison.Ordinal);
        Assert.All(overlay.Workload("worker").Container.Resources.Limits.Keys, resource =>
            Assert.Contains($"{{name: {resource}, nominalQuota: ", queues, StringComparison.Ordinal)
        );
    }
}
