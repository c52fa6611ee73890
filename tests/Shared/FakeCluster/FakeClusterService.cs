using DivCo.Api.V1;
using Grpc.Core;

namespace DivCo.Tests;

internal sealed class FakeClusterService(FakeCluster cluster) : ClusterService.ClusterServiceBase
{
    public override Task<Access> GetAccess(GetAccessRequest request, ServerCallContext context)
    {
        var role = cluster.Admit(context);
        return Task.FromResult(new Access { Name = FakeCluster.Caller, Role = role.ToString().ToLowerInvariant() });
    }

    public override Task<ListDevicesResponse> ListDevices(ListDevicesRequest request, ServerCallContext context)
    {
        cluster.Admit(context);
        return Task.FromResult(
            new ListDevicesResponse
            {
                Devices = { cluster.Devices },
                Queue = { cluster.Queue },
                RecentUse = { cluster.RecentUse },
                Servers = { cluster.Servers },
                Warnings = { cluster.Warnings },
            }
        );
    }
}
