using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Sweeps;
using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>The gRPC service for the cluster's devices and the caller's access rights.</summary>
internal sealed class ClusterService(IGrainFactory grains, ServerOptions options, CertificatesInUse certificates)
    : Protocol.V1.ClusterService.ClusterServiceBase
{
    public override async Task<ListDevicesResponse> ListDevices(ListDevicesRequest request, ServerCallContext context)
    {
        var pool = grains.GetGrain<IDevicePoolGrain>(0);
        var uses = await pool.List();
        var response = new ListDevicesResponse
        {
            Warnings = { certificates.FindExpiring().Select(expiring => expiring.Reason) },
        };
        response.Devices.AddRange(
            uses.Select(use => new Protocol.V1.Device
            {
                Id = use.Device.Id,
                Silo = use.Device.Silo,
                HardwareClass = use.Device.HardwareClass,
                TrialId = use.TrialId ?? "",
                ExchangeAddress = use.Device.Exchange.ToString(),
                Model = use.Device.Model,
                MemoryBytes = use.Device.MemoryBytes,
                Driver = use.Device.Driver,
                Libtorch = use.Device.Libtorch,
            })
        );
        response.Servers.AddRange(
            (await pool.Servers()).Select(server => new Protocol.V1.Server
            {
                Name = server.Name,
                Build = server.Build,
                Devices = server.Devices,
                Idle = server.IsIdle,
            })
        );
        if (options.Role == ServerRole.Gateway)
        {
            response.Servers.Add(new Protocol.V1.Server { Name = options.Name, Build = Product.Build });
        }

        return response;
    }

    public override async Task<Usage> GetUsage(GetUsageRequest request, ServerCallContext context)
    {
        const int PageSize = 100;
        var since = ParseDay(request.Since);
        var catalog = grains.GetGrain<ISweepCatalogGrain>(0);
        var usage = new Usage();
        foreach (var deleted in await catalog.GetDeletedUsage())
        {
            Add("", deleted);
        }

        for (var after = ""; await catalog.List(after, PageSize) is { Count: > 0 } ids; after = ids[^1])
        {
            var used = await Task.WhenAll(ids.Select(id => grains.GetGrain<ICoordinatorGrain>(id).GetUsage()));
            foreach (var (id, sweep) in ids.Zip(used))
            {
                Add(id, sweep);
            }
        }

        return usage;

        void Add(string id, DeviceUsage? used)
        {
            var (time, isPartial) = (used?.SumSince(since) ?? TimeSpan.Zero, used?.UnknownUntil >= since);
            if (time == TimeSpan.Zero && !isPartial)
            {
                return;
            }

            var entry = new UsageEntry
            {
                SweepId = id,
                DeviceSeconds = time.TotalSeconds,
                IsPartial = isPartial,
            };
            if (used!.Owner is { } owner)
            {
                entry.Owner = owner;
            }

            if (used.Team is { } team)
            {
                entry.Team = team;
            }

            usage.Entries.Add(entry);
        }
    }

    public override Task<Access> GetAccess(GetAccessRequest request, ServerCallContext context)
    {
        var caller = AccessGate.CallerOf(context.GetHttpContext());
        return Task.FromResult(new Access { Name = caller.Name, Role = caller.Role.ToString().ToLowerInvariant() });
    }

    /// <summary>Returns the day in the request's field "since", or the earliest possible day if the field is absent.</summary>
    private static DateOnly ParseDay(Timestamp? since)
    {
        try
        {
            return since is null ? DateOnly.MinValue : DateOnly.FromDateTime(since.ToDateTime());
        }
        catch (InvalidOperationException)
        {
            throw ApiErrors.InvalidSpec([
                new(
                    "since",
                    $"{since!.Seconds} seconds and {since.Nanos} nanos aren't a valid time; the year must be 1 to 9999, and nanos 0 to 999999999"
                ),
            ]);
        }
    }
}
