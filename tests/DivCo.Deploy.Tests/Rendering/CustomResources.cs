using k8s;
using k8s.Models;

namespace DivCo.Deploy.Tests.Rendering;

/// <summary>Types for the custom resources in the manifests, with only the fields that the manifests use.</summary>
internal static class CustomResources
{
    public static IDictionary<string, Type> Types =>
        new Dictionary<string, Type>
        {
            ["keda.sh/v1alpha1/ScaledJob"] = typeof(ScaledJob),
            ["monitoring.coreos.com/v1/PodMonitor"] = typeof(PodMonitor),
            ["monitoring.coreos.com/v1/PrometheusRule"] = typeof(PrometheusRule),
        };
}

/// <summary>KEDA's rule for starting Jobs on demand.</summary>
internal sealed class ScaledJob : IKubernetesObject<V1ObjectMeta>
{
    public string ApiVersion { get; set; } = "";

    public string Kind { get; set; } = "";

    public V1ObjectMeta Metadata { get; set; } = new();

    public ScaledJobSpec Spec { get; set; } = new();
}

internal sealed class ScaledJobSpec
{
    public int PollingInterval { get; set; }

    public int MaxReplicaCount { get; set; }

    public int SuccessfulJobsHistoryLimit { get; set; }

    public int FailedJobsHistoryLimit { get; set; }

    public IDictionary<string, string> Rollout { get; set; } = new Dictionary<string, string>();

    public V1JobSpec JobTargetRef { get; set; } = new();

    public IList<ScaleTrigger> Triggers { get; set; } = [];
}

internal sealed class ScaleTrigger
{
    public string Type { get; set; } = "";

    public IDictionary<string, string> Metadata { get; set; } = new Dictionary<string, string>();
}

internal sealed class PodMonitor : IKubernetesObject<V1ObjectMeta>
{
    public string ApiVersion { get; set; } = "";

    public string Kind { get; set; } = "";

    public V1ObjectMeta Metadata { get; set; } = new();

    public PodMonitorSpec Spec { get; set; } = new();
}

internal sealed class PodMonitorSpec
{
    public V1LabelSelector Selector { get; set; } = new();

    public IList<PodMetricsEndpoint> PodMetricsEndpoints { get; set; } = [];
}

internal sealed class PodMetricsEndpoint
{
    public string Port { get; set; } = "";

    public string Path { get; set; } = "";

    public string Interval { get; set; } = "";

    public IList<Relabeling> Relabelings { get; set; } = [];
}

internal sealed class Relabeling
{
    public IList<string> SourceLabels { get; set; } = [];

    public string TargetLabel { get; set; } = "";
}

internal sealed class PrometheusRule : IKubernetesObject<V1ObjectMeta>
{
    public string ApiVersion { get; set; } = "";

    public string Kind { get; set; } = "";

    public V1ObjectMeta Metadata { get; set; } = new();

    public RuleFile Spec { get; set; } = new();
}

/// <summary>The content of a Prometheus rules file, which is also the spec of a PrometheusRule.</summary>
internal sealed class RuleFile
{
    public IList<RuleGroup> Groups { get; set; } = [];
}

internal sealed class RuleGroup
{
    public string Name { get; set; } = "";

    public IList<Rule> Rules { get; set; } = [];
}

internal sealed class Rule
{
    public string? Alert { get; set; }

    public string? Record { get; set; }

    public string Expr { get; set; } = "";

    public string? For { get; set; }

    public SortedDictionary<string, string> Labels { get; set; } = [];

    public SortedDictionary<string, string> Annotations { get; set; } = [];
}
