using DivCo.Deploy.Tests.Rendering;
using k8s.Models;

namespace DivCo.Deploy.Tests.Policy;

/// <summary>Tests that the network policies allow exactly the connections that the servers need.</summary>
public sealed class NetworkTests
{
    private const string Anybody = "anybody";

    private static readonly string[] _needed =
    [
        "anybody > gateway: api",
        "control > control: exchange",
        "control > control: silo",
        "control > redis: redis",
        "control > worker: exchange",
        "control > worker: silo",
        "gateway > control: clients",
        "gateway > redis: redis",
        "gateway > worker: clients",
        "monitoring > control: admin",
        "monitoring > gateway: admin",
        "monitoring > worker: admin",
        "worker > control: exchange",
        "worker > control: silo",
        "worker > redis: redis",
        "worker > worker: exchange",
        "worker > worker: silo",
    ];

    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task Exactly_the_needed_incoming_connections_are_allowed(string name)
    {
        var manifests = await Manifests.Render(name);
        Assert.Equal(_needed, LetIn(manifests).Order(StringComparer.Ordinal));
    }

    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task Every_allowed_incoming_connection_is_also_allowed_as_outgoing(string name)
    {
        var manifests = await Manifests.Render(name);
        Assert.Equal(
            _needed.Where(line =>
                !line.StartsWith(Anybody, StringComparison.Ordinal)
                && !line.StartsWith("monitoring", StringComparison.Ordinal)
            ),
            LetOut(manifests).Order(StringComparer.Ordinal)
        );
    }

    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task Every_port_of_a_container_has_a_policy(string name)
    {
        var manifests = await Manifests.Render(name);
        var letIn = LetIn(manifests).Select(line => line.Split(" > ")[1]).ToHashSet();
        Assert.Empty(
            manifests
                .Workloads.SelectMany(workload =>
                    workload.Container.Ports.Select(port => $"{workload.Component}: {port.Name}")
                )
                .Except(letIn)
        );
    }

    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task Connections_without_a_policy_are_denied(string name)
    {
        var manifests = await Manifests.Render(name);
        var policies = manifests.Of<V1NetworkPolicy>().Select(policy => policy.Spec).ToList();
        Assert.All(policies, policy => Assert.Equal(["Ingress", "Egress"], policy.PolicyTypes));
        Assert.All(manifests.Workloads, workload =>
            Assert.Contains(policies, policy => policy.PodSelector.Selects(workload.Labels))
        );
    }

    [Fact]
    public async Task No_policy_concerns_the_other_pods_of_a_team()
    {
        Dictionary<string, string> labels = new() { ["app.kubernetes.io/component"] = "worker" };
        Assert.DoesNotContain((await Manifests.Render("local")).Of<V1NetworkPolicy>(), policy =>
            policy.Spec.PodSelector.Selects(labels)
        );
    }

    /// <summary>With NodeLocal DNSCache, DNS queries go to an address of the node, which no selector of pods or namespaces matches.</summary>
    [Fact]
    public async Task Outside_of_the_installation_servers_reach_only_DNS_at_any_address_and_a_collector()
    {
        var manifests = await Manifests.Render("local");
        Assert.All(manifests.Workloads.Where(workload => workload.IsServer), workload =>
            Assert.Equal(
                ["anybody: UDP 53", "anybody: TCP 53", "monitoring: TCP 4317", "monitoring: TCP 4318"],
                from policy in manifests.Of<V1NetworkPolicy>()
                where policy.Spec.PodSelector.Selects(workload.Labels)
                from rule in policy.Spec.Egress
                where rule.To?.All(peer => peer.NamespaceSelector is null) != true
                from peer in Peers(manifests, rule.To)
                from port in rule.Ports
                select $"{peer}: {port.Protocol} {port.Port.Value}"
            )
        );
    }

    [Fact]
    public async Task An_operator_s_rule_lets_the_workers_reach_another_service()
    {
        var manifests = await Manifests.Render("local", "networkPolicy.egress[0].ports[0].port=443");
        var labels = manifests.Workload("worker").Labels;
        var policies = manifests.Of<V1NetworkPolicy>().Where(policy => policy.Spec.PodSelector.Selects(labels));
        var rules = policies.SelectMany(policy => policy.Spec.Egress);
        Assert.Contains(rules, rule => rule is { To: null, Ports: [{ Port.Value: "443" }] });
    }

    [Theory]
    [InlineData("a")]
    [InlineData("b")]
    public async Task NCCL_gets_all_ports_but_only_within_a_group(string name)
    {
        var manifests = await Manifests.Render("gpu", Manifests.TwoGroups, "networkPolicy.nccl=true");
        var policy = Assert.Single(manifests.Of<V1NetworkPolicy>(), it => it.Metadata.Name == $"divco-nccl-{name}");
        var incoming = Assert.Single(policy.Spec.Ingress);
        var outgoing = Assert.Single(policy.Spec.Egress);
        Assert.Null(incoming.Ports);
        Assert.Null(outgoing.Ports);
        V1LabelSelector[] selectors =
        [
            policy.Spec.PodSelector,
            Assert.Single(incoming.FromProperty).PodSelector,
            Assert.Single(outgoing.To).PodSelector,
        ];
        Assert.All(selectors, selector =>
            Assert.Same(manifests.Group(name), Assert.Single(manifests.Workloads, it => selector.Selects(it.Labels)))
        );
    }

    private static IEnumerable<string> LetIn(Manifests manifests) =>
        from policy in manifests.Of<V1NetworkPolicy>()
        from target in manifests.Workloads
        where policy.Spec.PodSelector.Selects(target.Labels)
        from rule in policy.Spec.Ingress ?? []
        from source in Peers(manifests, rule.FromProperty)
        from port in rule.Ports
        select $"{source} > {target.Component}: {target.Container.Ports.Single(it => it.Name == port.Port.Value).Name}";

    private static IEnumerable<string> LetOut(Manifests manifests) =>
        from policy in manifests.Of<V1NetworkPolicy>()
        from source in manifests.Workloads
        where policy.Spec.PodSelector.Selects(source.Labels)
        from rule in policy.Spec.Egress ?? []
        where rule.To?.All(peer => peer.NamespaceSelector is null) == true
        from target in Peers(manifests, rule.To)
        from port in rule.Ports
        select $"{source.Component} > {target}: {manifests.Workload(target).Container.Ports.Single(it => it.Name == port.Port.Value).Name}";

    private static IEnumerable<string> Peers(Manifests manifests, IList<V1NetworkPolicyPeer>? peers) =>
        peers is null
            ? [Anybody]
            : peers.SelectMany(peer =>
                peer.NamespaceSelector is { } space
                    ? [space.MatchLabels["kubernetes.io/metadata.name"]]
                    : manifests
                        .Workloads.Where(workload => peer.PodSelector.Selects(workload.Labels))
                        .Select(workload => workload.Component)
            );
}
