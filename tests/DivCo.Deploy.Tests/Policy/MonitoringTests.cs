using System.Text.Json;
using System.Text.RegularExpressions;
using DivCo.Deploy.Tests.Rendering;
using k8s;
using k8s.Models;

namespace DivCo.Deploy.Tests.Policy;

/// <summary>
/// Tests of the objects for the Prometheus operator. Prometheus must find every server, at a port that the
/// network policies open. The operator must get the same rules and dashboards as a Prometheus without it.
/// </summary>
public sealed partial class MonitoringTests
{
    private const string Observability = "resources: [deploy/observability]";

    [Fact]
    public async Task Every_server_is_scraped_at_a_port_it_has_and_serves_metrics()
    {
        var manifests = await Manifests.Render("local", "monitoring.enabled=true");
        var monitor = Assert.Single(manifests.Of<PodMonitor>());
        Assert.Equal(
            manifests.Workloads.Where(workload => workload.IsServer),
            manifests.Workloads.Where(workload => monitor.Spec.Selector.Selects(workload.Labels))
        );
        Assert.All(manifests.Workloads.Where(workload => workload.IsServer), workload =>
        {
            Assert.Equal(
                "/metrics",
                Assert.Single(monitor.Spec.PodMetricsEndpoints, endpoint => workload.PortOf(endpoint.Port) == 7402).Path
            );
            Assert.Contains(workload.Container.Env, variable =>
                variable is { Name: "DIVCO_SERVER_METRICS", Value: "true" }
            );
        });
    }

    /// <summary>
    /// A script copies the rules into a manifest for the Prometheus operator. This test
    /// parses both files as YAML and compares them, so it also finds mistakes in the script.
    /// </summary>
    [Fact]
    public async Task The_Prometheus_operator_gets_the_rules_of_the_files_for_Prometheus()
    {
        var manifests = await Manifests.Kustomize(Observability);
        var groups = ((string[])["recording", "alerts"])
            .Select(name => Source.Read($"deploy/observability/prometheus/{name}.yaml"))
            .SelectMany(text => KubernetesYaml.Deserialize<RuleFile>(text, strict: true).Groups)
            .ToList();
        Assert.Equal(["divco-recording", "divco-alerts"], groups.Select(group => group.Name));
        Assert.True(
            JsonSerializer.Serialize(groups)
                == JsonSerializer.Serialize(Assert.Single(manifests.Of<PrometheusRule>()).Spec.Groups),
            "prometheus-rule.yaml is outdated; run deploy/observability/rules"
        );
    }

    [Fact]
    public async Task The_monitor_names_servers_by_their_pods_and_has_the_label_that_selects_it()
    {
        var manifests = await Manifests.Render("local", "monitoring.enabled=true,monitoring.labels.release=mine");
        var monitor = Assert.Single(manifests.Of<PodMonitor>());
        Assert.Equal("mine", monitor.Metadata.Labels["release"]);
        Assert.Contains(monitor.Spec.PodMetricsEndpoints.Single().Relabelings, it =>
            it is { SourceLabels: ["__meta_kubernetes_pod_name"], TargetLabel: "instance" }
        );
    }

    /// <summary>The Prometheus operator names a scrape job after the namespace and name of its PodMonitor. The alerts must use that name.</summary>
    [Fact]
    public async Task The_alerts_know_the_job_of_the_monitor()
    {
        var manifests = await Manifests.Render("local", "monitoring.enabled=true");
        var monitor = Assert.Single(manifests.Of<PodMonitor>()).Metadata;
        var rules = Assert
            .Single((await Manifests.Kustomize(Observability)).Of<PrometheusRule>())
            .Spec.Groups.SelectMany(group => group.Rules);
        var jobs = rules.SelectMany(rule => Job().Matches(rule.Expr)).Select(match => match.Groups[1].Value).ToList();
        Assert.NotEmpty(jobs);
        Assert.All(jobs, job => Assert.Matches($"^(?:{job})$", $"team-a/{monitor.Name}"));
        Assert.All(jobs, job => Assert.Matches($"^(?:{job})$", "divco"));
    }

    [Fact]
    public void The_page_for_operators_explains_every_alert()
    {
        Assert.Equal(Alerts("deploy/observability/prometheus/alerts.yaml"), Alerts("docs/observability.md"));

        static IEnumerable<string> Alerts(string file) =>
            Alert().Matches(Source.Read(file)).Select(match => match.Value).Distinct().Order();
    }

    [Fact]
    public async Task The_dashboards_are_those_of_the_repository()
    {
        const string Folder = "deploy/observability/grafana/dashboards";
        var manifests = await Manifests.Kustomize(Observability);
        var map = Assert.Single(manifests.Of<V1ConfigMap>(), it => it.Metadata.Name == "divco-dashboards");
        Assert.Equal(
            Directory.GetFiles(Source.PathOf(Folder)).Select(file => Path.GetFileName(file)!).Order(),
            map.Data.Keys.Order()
        );
        Assert.All(map.Data, file => Assert.Equal(Source.Read($"{Folder}/{file.Key}"), file.Value));
    }

    [GeneratedRegex("job=~\"([^\"]+)\"")]
    private static partial Regex Job();

    [GeneratedRegex(@"\bDivco[A-Z]\w+")]
    private static partial Regex Alert();
}
