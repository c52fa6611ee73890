using DivCo.Api.V1;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Formats;
using DivCo.Images.Packs;
using DivCo.Sweeps.Settings;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>The gRPC service for the cluster's devices and the caller's access rights.</summary>
internal sealed class ClusterService(IGrainFactory grains, ServerOptions options, CertificatesInUse certificates)
    : Api.V1.ClusterService.ClusterServiceBase
{
    private const int MaxQueued = 1000;
    private const int MaxReasonLength = 200;

    public override async Task<ListDevicesResponse> ListDevices(ListDevicesRequest request, ServerCallContext context)
    {
        var pool = grains.GetGrain<IDevicePoolGrain>(0);
        var uses = await pool.List();
        var queue = await pool.ListQueue(MaxQueued);
        var response = new ListDevicesResponse
        {
            Queue = { queue.First.Select(Describe) },
            MoreQueued = queue.Length - queue.First.Count,
            RecentUse = { queue.Uses.Select(Describe) },
            Warnings = { certificates.FindExpiring().Select(expiring => expiring.Reason) },
            Cordons = { (await pool.ListCordons()).Select(Describe) },
        };
        response.Devices.AddRange(
            uses.Select(use => new Api.V1.Device
            {
                Id = use.Device.Id,
                Silo = use.Device.Silo,
                Group = use.Device.Group,
                Node = use.Device.Node,
                Owner = use.Owner ?? "",
                HardwareClass = use.Device.GetClass(
                    use.Device.WithoutLibtorch is null ? TrialRuntime.Libtorch : TrialRuntime.Python
                ),
                TrialId = use.TrialId ?? "",
                ExchangeAddress = use.Device.Exchange.ToString(),
                Model = use.Device.Model,
                MemoryBytes = use.Device.MemoryBytes,
                Driver = use.Device.Driver,
                CordonReason = use.Device.Cordon?.Reason ?? "",
                Libtorch = use.Device.Libtorch,
            })
        );
        response.Servers.AddRange(
            (await pool.Servers()).Select(server => new Api.V1.Server
            {
                Name = server.Name,
                Build = server.Build,
                Devices = server.Devices,
                Idle = server.IsIdle,
            })
        );
        if (options.Role == ServerRole.Gateway)
        {
            response.Servers.Add(new Api.V1.Server { Name = options.Name, Build = Product.Build });
        }

        return response;
    }

    public override async Task<SetCordonResponse> SetCordon(SetCordonRequest request, ServerCallContext context)
    {
        var (name, reason) = (request.Name, request.Reason);
        if (reason.Length > MaxReasonLength || reason.Any(char.IsControl) || (request.Lift && reason != ""))
        {
            var rule = $"reason: expected one line of at most {MaxReasonLength} characters, and none to lift a cordon";
            throw new RpcException(new Status(StatusCode.InvalidArgument, $"{rule}; found {reason.Length} characters"));
        }

        var caller = AccessGate.CallerOf(context.GetHttpContext()).Name;
        var signed = reason == "" ? $"{caller} gave no reason" : $"{reason} ({caller})";
        var pool = grains.GetGrain<IDevicePoolGrain>(0);
        if (await pool.SetCordon(name, request.Lift ? null : signed) is { } refusal)
        {
            throw ApiErrors.Refused(refusal);
        }

        var uses = (await pool.List()).Where(use => use.Device.Id == name || use.Device.Silo == name);
        return new SetCordonResponse
        {
            Cordons = { (await pool.ListCordons()).Where(cordon => cordon.Overlaps(name)).Select(Describe) },
            TrialIds = { uses.Select(use => use.TrialId).OfType<string>().Distinct() },
        };
    }

    public override Task<FindProbeResponse> FindProbe(FindProbeRequest request, ServerCallContext context)
    {
        var isOwner = AccessGate.CallerOf(context.GetHttpContext()).IsOwner;
        var hasImages = isOwner && request.Path != "" && UploadedImages.VersionOf(request.Path) == request.Version;
        return Task.FromResult(
            new FindProbeResponse { Found = hasImages || FolderProbe.IsIn(options.Results, request.Id) }
        );
    }

    public override Task<Access> GetAccess(GetAccessRequest request, ServerCallContext context)
    {
        var caller = AccessGate.CallerOf(context.GetHttpContext());
        var role = caller.Role.ToString().ToLowerInvariant();
        return Task.FromResult(
            new Access
            {
                Name = caller.Name,
                Role = role,
                Signer = options.Trust.Signer,
            }
        );
    }

    private static Api.V1.Cordon Describe(Devices.Cordon cordon) =>
        new()
        {
            Name = cordon.Name,
            Reason = cordon.Reason,
            ByOperator = cordon.Cause == CordonCause.Operator,
        };

    private static OwnerUse Describe(RecentUse use) =>
        new()
        {
            Owner = use.Owner,
            Group = use.Group,
            Devices = use.Mean,
        };

    private static QueuedTrial Describe(WaitingTrial trial) =>
        new()
        {
            TrialId = trial.Request.TrialId,
            Place = trial.Place,
            Owner = trial.Request.Owner,
            Priority = trial.Request.Priority,
            Reason = trial.Reason,
            WaitedSeconds = trial.Waited.TotalSeconds,
        };
}
