using DivCo.Deploy.Tests.Rendering;
using k8s.Models;

namespace DivCo.Deploy.Tests.Policy;

/// <summary>Tests that the names and label selectors in the manifests refer to the right objects.</summary>
public sealed class SelectorTests
{
    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task A_workload_selects_its_own_pods_and_no_others(string name)
    {
        var manifests = await Manifests.Render(name);
        Assert.All(manifests.Workloads, workload =>
            Assert.Same(workload, Assert.Single(manifests.Workloads, it => workload.Selector.Selects(it.Labels)))
        );
    }

    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task A_service_selects_one_workload_and_its_ports_are_there(string name)
    {
        var manifests = await Manifests.Render(name);
        Assert.All(manifests.Of<V1Service>(), service =>
        {
            var workload = Assert.Single(manifests.Workloads, service.Selects);
            Assert.All(service.Spec.Ports, port => Assert.Equal(workload.PortOf(port.TargetPort.Value), port.Port));
        });
    }

    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task A_stateful_set_has_a_headless_service_of_its_own(string name)
    {
        var manifests = await Manifests.Render(name);
        Assert.All(manifests.Of<V1StatefulSet>(), set =>
        {
            var service = Assert.Single(manifests.Of<V1Service>(), it => it.Metadata.Name == set.Spec.ServiceName);
            Assert.Equal("None", service.Spec.ClusterIP);
            Assert.True(service.Selects(manifests.Workloads.Single(it => ReferenceEquals(it.Object, set))));
        });
    }

    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task Every_server_has_one_disruption_budget_that_can_be_kept(string name)
    {
        var manifests = await Manifests.Render(name);
        Assert.All(manifests.Workloads.Where(workload => workload.IsServer), workload =>
        {
            var budget = Assert.Single(manifests.Of<V1PodDisruptionBudget>(), it =>
                it.Spec.Selector.Selects(workload.Labels)
            );

            // A disruption budget that requires all replicas would never allow an eviction, so the pod's node could never be drained.
            Assert.True(
                budget.Spec.MaxUnavailable is not null || int.Parse(budget.Spec.MinAvailable.Value) < workload.Replicas,
                $"{budget.Metadata.Name} of {name}"
            );
        });
        Assert.All(manifests.Of<V1PodDisruptionBudget>(), budget =>
            Assert.Single(manifests.Workloads, it => budget.Spec.Selector.Selects(it.Labels))
        );
    }

    [Theory]
    [MemberData(nameof(Manifests.All), MemberType = typeof(Manifests))]
    public async Task Accounts_claims_and_volumes_are_there(string name)
    {
        var manifests = await Manifests.Render(name);
        Assert.All(manifests.Workloads, workload =>
        {
            var account = Assert.Single(manifests.Of<V1ServiceAccount>(), it =>
                it.Metadata.Name == workload.Pod.ServiceAccountName
            );
            Assert.False(account.AutomountServiceAccountToken);
            Assert.False(workload.Pod.AutomountServiceAccountToken);
            Assert.All(
                workload
                    .Pod.Volumes.Select(volume => volume.PersistentVolumeClaim)
                    .OfType<V1PersistentVolumeClaimVolumeSource>(),
                claim =>
                    Assert.Single(manifests.Of<V1PersistentVolumeClaim>(), it => it.Metadata.Name == claim.ClaimName)
            );
            var claims = (workload.Object as V1StatefulSet)?.Spec.VolumeClaimTemplates ?? [];
            Assert.All(workload.Container.VolumeMounts, mount =>
                Assert.Single(
                    workload
                        .Pod.Volumes.Select(volume => volume.Name)
                        .Concat(claims.Select(claim => claim.Metadata.Name)),
                    mounted => mounted == mount.Name
                )
            );
        });
    }
}
