using System.Text.Json;
using System.Text.RegularExpressions;
using DivCo.Deploy.Tests.Rendering;
using k8s;
using k8s.Models;

namespace DivCo.Deploy.Tests.Policy;

/// <summary>
/// Tests of the Kustomize component for monitoring. Prometheus must find every server, at a port that the
/// network policies open. The component must have the same rules and dashboards as deploy/observability.
/// </summary>
public sealed partial class MonitoringTests
{
    [Fact]
    public async Task Every_server_is_scraped_at_a_port_it_has_and_serves_metrics()
    {
        var overlay = await Overlay.Render("local+monitoring");
        var monitor = Assert.Single(overlay.Of<PodMonitor>());
        Assert.Equal(
            overlay.Workloads.Where(workload => workload.IsServer),
            overlay.Workloads.Where(workload => monitor.Spec.Selector.Selects(workload.Labels))
        );
        Assert.All(overlay.Workloads.Where(workload => workload.IsServer), workload =>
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
        var overlay = await Overlay.Render("local+monitoring");
        var groups = ((string[])["recording", "alerts"])
            .Select(name => Source.Read($"deploy/observability/prometheus/{name}.yaml"))
            .SelectMany(text => KubernetesYaml.Deserialize<RuleFile>(text, strict: true).Groups)
            .ToList();
        Assert.Equal(["divco-recording", "divco-alerts"], groups.Select(group => group.Name));
        Assert.True(
            JsonSerializer.Serialize(groups)
                == JsonSerializer.Serialize(Assert.Single(overlay.Of<PrometheusRule>()).Spec.Groups),
            "prometheus-rule.yaml is outdated; run deploy/observability/rules"
        );
    }

    [Theory]
    [InlineData("", "kube-prometheus-stack")]
    [InlineData("labels: [{pairs: {release: mine}}]", "mine")]
    public async Task The_stack_selects_rules_and_monitors_by_a_label_that_can_be_set(string setting, string release)
    {
        var overlay = await Overlay.Render("local+monitoring", setting);
        Assert.All(
            (IEnumerable<IKubernetesObject<V1ObjectMeta>>)
                [.. overlay.Of<PrometheusRule>(), Assert.Single(overlay.Of<PodMonitor>())],
            it => Assert.Equal(release, it.Metadata.Labels["release"])
        );
    }

    /// <summary>The Prometheus operator names a scrape job after the namespace and name of its PodMonitor. The alerts must use that name.</summary>
    [Fact]
    public async Task The_alerts_know_the_job_of_the_monitor()
    {
        var overlay = await Overlay.Render("local+monitoring");
        var monitor = Assert.Single(overlay.Of<PodMonitor>()).Metadata;
        var rules = Assert.Single(overlay.Of<PrometheusRule>()).Spec.Groups.SelectMany(group => group.Rules);
        var jobs = rules.SelectMany(rule => Job().Matches(rule.Expr)).Select(match => match.Groups[1].Value).ToList();
        Assert.NotEmpty(jobs);
        Assert.All(jobs, job => Assert.Matches($"^(?:{job})$", $"{monitor.NamespaceProperty}/{monitor.Name}"));
        Assert.All(jobs, job => Assert.Matches($"^(?:{job})$", "divco"));
    }

    [Fact]
    public void The_page_for_operators_explains_every_alert()
    {
        Assert.Equal(Alerts("deploy/observability/prometheus/alerts.yaml"), Alerts("docs/alerts.md"));

        static IEnumerable<string> Alerts(string file) =>
            Alert().Matches(Source.Read(file)).Select(match => match.Value).Distinct().Order();
    }

    [Fact]
    public async Task The_dashboards_are_those_of_the_repository()
    {
        const string Folder = "deploy/observability/grafana/dashboards";
        var overlay = await Overlay.Render("local+monitoring");
        var map = Assert.Single(overlay.Of<V1ConfigMap>(), it => it.Metadata.Name == "divco-dashboards");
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
