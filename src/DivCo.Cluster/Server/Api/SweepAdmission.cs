using DivCo.Api.V1;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Cluster.Results;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>The checks that a sweep must pass before it gets new trials, whether by submit or extend.</summary>
internal sealed class SweepAdmission(
    IGrainFactory grains,
    ServerOptions options,
    UploadFolder uploads,
    TimeProvider time,
    QuotaAnnouncer? announcer
)
{
    /// <summary>Time limit for checking the data of a sweep. Clients wait longer than this for an answer.</summary>
    private static readonly TimeSpan _checkTimeout = TimeSpan.FromSeconds(20);

    /// <summary>The same for the data of a sweep that has succeeded. No trial will compare them, so this check must finish.</summary>
    private static readonly TimeSpan _comparisonTimeout = TimeSpan.FromSeconds(100);

    /// <summary>Returns a spec with the hash of the assembly that has its own networks. One with errors stays as it is, for <see cref="Check"/>.</summary>
    /// <exception cref="RpcException">This server lacks a class or the spec's build, or a class doesn't fit.</exception>
    public static async Task<ResolvedSpec> AddAssembly(ResolvedSpec spec)
    {
        try
        {
            var isDue = OwnNetworkFields.AreSet(spec.Complete) && SweepSpecRules.Check(spec).Count == 0;
            return isDue ? await Task.Run(() => BuiltInHalf.ResolveNetworks(spec)) : spec;
        }
        catch (TrainingConfigException e)
        {
            throw ApiErrors.InvalidSpec([e.ToViolation()]);
        }
    }

    /// <summary>Checks the settings, and the permission to run their code. This is the quick start of <see cref="Check"/>.</summary>
    /// <exception cref="RpcException">A check failed.</exception>
    public void CheckSettings(string id, ResolvedSpec resolved, Sweep? existing)
    {
        var spec = resolved.Complete;
        Refuse([.. SweepSpecRules.Check(resolved), .. EpochFields.CheckCounted(spec)]);
        var call = existing is null ? null : SweepCall.Read(options.GetSweepFolder(id));
        Refuse(options.CheckCode(call?.Locate(spec) ?? spec));
    }

    /// <summary>Checks the settings, the permission to run code, the caller's right to read the images, the uploads and the data, in this order.</summary>
    /// <param name="id">Id of the sweep, whose results may exist even if the sweep is new to this cluster.</param>
    /// <param name="resolved">The spec of the new trials.</param>
    /// <param name="existing">The sweep that gets the trials. Null for a new sweep.</param>
    /// <param name="hasSucceeded">True if the submission repeats a sweep that has succeeded.</param>
    /// <param name="earlier">Id of the sweep whose weights the trials take. Null if there is none, or if the sweep has taken them already.</param>
    /// <returns>The spec to store. For images that have moved, it has the path under which the sweep knows them.</returns>
    /// <exception cref="RpcException">A check failed.</exception>
    public async Task<SweepSpec> Check(
        string id,
        ResolvedSpec resolved,
        Sweep? existing,
        ServerCallContext context,
        bool hasSucceeded = false,
        string? earlier = null
    )
    {
        var spec = resolved.Complete;
        CheckSettings(id, resolved, existing);
        await CheckDevices(spec);

        // A sweep keeps the folders that its submitter was allowed to read, even if an operator extends it.
        var isOwner = AccessGate.CallerOf(context.GetHttpContext()).IsOwner;
        var admitted = existing is null ? [] : DatasetBounds.Check(existing.Spec, isOwner);
        Refuse([
            .. DatasetBounds.Check(spec, isOwner).Except(admitted),
            .. await RenewUploads(options.GetSweepFolder(id), spec, context.CancellationToken),
        ]);

        try
        {
            var places = new DatasetPlaces(options.GetSweepFolder(id));
            var asked = SearchValidation.KeepHoldOut(resolved);
            if (await CheckDataWhereItIs(id, asked, mustFinish: hasSucceeded, earlier) is { } fault)
            {
                throw new DatasetException(fault);
            }

            return places.WithKnownPaths(spec);
        }
        catch (DatasetException e)
        {
            throw ApiErrors.Refused(e.Message);
        }
    }

    /// <summary>Refuses a built-in task if the cluster has devices, but only for steps in Python. Its trials would wait for ever.</summary>
    /// <exception cref="RpcException">No device can train the sweep.</exception>
    public async Task CheckDevices(SweepSpec spec)
    {
        if (TrainingWay.Of(spec) == TrainingWay.Python)
        {
            return;
        }

        var devices = (await grains.GetGrain<IDevicePoolGrain>(0).List()).Select(use => use.Device).ToList();
        if (
            devices.TrueForAll(device => device.WithoutLibtorch is not null)
            && DeviceFit.ExplainLack(devices, TrialRuntime.Libtorch) is { } reason
        )
        {
            throw ApiErrors.Refused($"a trial without trial.module needs libtorch, but {reason}");
        }
    }

    /// <summary>Returns a warning for each reason why a sweep's trials would wait for ever.</summary>
    /// <exception cref="RpcException">The sweep's priority is above its owner's limit.</exception>
    public async Task<List<string>> CheckDemand(SweepSpec spec, string owner)
    {
        if (!options.IsShared)
        {
            return [];
        }

        var all = announcer is null ? [] : await announcer.Announce();
        var quotas = all.Where(quota => quota.Users.Names.Contains(owner)).ToList();
        var resources = spec.Resources;
        Refuse([
            .. from quota in quotas
            where resources.HasPriority && resources.Priority > quota.MaxPriority
            select new Violation(
                "resources.priority",
                $"is {resources.Priority}, but {quota.Name} may use at most {quota.MaxPriority}; lower it, or ask an operator for more (divco token --max-priority)"
            ),
        ]);

        var request = new DeviceRequest("", WorkerCount.FindLeast(resources))
        {
            Threads = WorkerCount.FindMostThreads(spec),
            Groups = new(ClusterFields.ReadGroups(resources)),
        };
        var ofQuotas =
            from quota in quotas
            where request.LeastDevices > quota.MaxDevices
            select $"resources.workers: each trial waits for {request.DescribeMinimum()}, but {quota.DescribeLimit()}; use fewer, or ask an operator for more (divco token --max-devices)";
        var ofGroups = await grains.GetGrain<IDevicePoolGrain>(0).ListWarnings(request);
        return [.. ofQuotas.Concat(ofGroups).Select(warning => $"warning: {warning}")];
    }

    private static string DescribeUncompared(string id, string reason) =>
        $"dataset: sweep {id} has succeeded, but {reason}, so its results may belong to other images; try again, or see its results with divco get {id}";

    private static void Refuse(IReadOnlyList<Violation> violations)
    {
        if (violations.Count > 0)
        {
            throw ApiErrors.InvalidSpec(violations);
        }
    }

    /// <summary>Keeps the uploads of a spec until its sweep mentions them, and returns an error for each missing one.</summary>
    private async Task<List<Violation>> RenewUploads(SweepFolder sweep, SweepSpec spec, CancellationToken cancel)
    {
        List<Violation> missing = [];
        foreach (var (field, value, name) in UploadFolder.ListNamed(spec))
        {
            if (!await TryRenew(sweep, name, cancel))
            {
                missing.Add(
                    new(
                        field,
                        $"this cluster doesn't have '{value}'; submit the sweep with divco submit, which sends its files"
                    )
                );
            }
        }

        return missing;
    }

    private async Task<bool> TryRenew(SweepFolder sweep, string name, CancellationToken cancel)
    {
        try
        {
            return UploadName.IsFileName(name)
                && (await uploads.Renew(name, cancel) || sweep.LocateUpload(name) == sweep.GetUpload(name));
        }
        catch (StoredFileException e)
        {
            throw ApiErrors.Refused(e.Message);
        }
    }

    /// <summary>
    /// Calls <see cref="CheckData"/> on a server that has the data. A gateway only has uploads, so it asks a worker for other data sets, and to try networks. If no
    /// worker answers, the trials report errors when they start.
    /// </summary>
    private async Task<string?> CheckDataWhereItIs(string id, SweepSpec spec, bool mustFinish, string? earlier)
    {
        var isSent = DatasetFields.PathsIn(spec) is [_, ..] paths && paths.All(one => DatasetFields.IsUpload(one.Path));
        if (options.Role != ServerRole.Gateway || (isSent && !OwnNetworkFields.AreSet(spec)))
        {
            return await CheckData(id, spec, mustFinish, earlier, options, time);
        }

        var unanswered = mustFinish ? DescribeUncompared(id, "no worker has compared its images") : null;
        try
        {
            var worker = (await grains.GetGrain<IDevicePoolGrain>(0).List()).MinBy(use =>
                (use.Device.Cordon is not null, use.TrialId is not null)
            );
            return worker is null
                ? unanswered
                : await grains.GetGrain<IDataCheckGrain>(worker.Device.Id).Check(id, spec, mustFinish, earlier);
        }
        catch (Exception e) when (e is OrleansException or TimeoutException)
        {
            return unanswered;
        }
    }

    /// <summary>
    /// Returns the error of a missing, damaged or changed data set, or of a user's own network. Null if there is none, or if checking a large image folder takes too long. The
    /// trials then report its errors when they start.
    /// </summary>
    /// <param name="mustFinish">True to return an error if the check takes too long.</param>
    public static async Task<string?> CheckData(
        string id,
        SweepSpec spec,
        bool mustFinish,
        string? earlier,
        ServerOptions options,
        TimeProvider time
    )
    {
        var folder = options.GetSweepFolder(id);
        var record = new DatasetRecord(folder, options.DataRoot);
        var limit = mustFinish ? _comparisonTimeout : _checkTimeout;
        using var timeout = new CancellationTokenSource();
        var ended = timeout.Token;
        try
        {
            await Task.Run(
                    () =>
                    {
                        using var reading = new ReadingScope(_ => { }, _checkTimeout, ended); // the trials continue the pack
                        record.CheckAll(spec, earlier is null ? null : options.GetSweepFolder(earlier));
                        ProbeNetworks(spec, folder, options);
                    },
                    ended
                )
                .WaitAsync(limit, time);
            return null;
        }
        catch (Exception e) when (e is DatasetException or TrainingConfigException)
        {
            return e.Message;
        }
        catch (TimeoutException)
        {
            return mustFinish
                ? DescribeUncompared(id, $"comparing its images takes more than {limit.TotalSeconds} s")
                : null;
        }
        finally
        {
            await timeout.CancelAsync();
        }
    }

    private static void ProbeNetworks(SweepSpec spec, SweepFolder folder, ServerOptions options)
    {
        if (OwnNetworkFields.AreSet(spec) && options is { WithoutLibtorch: null, Simulation: null })
        {
            BuiltInHalf.ProbeNetworks(ResolvedSpec.Of(spec), options.DataRoot, Locate);
        }

        TrainingConfig Locate(TrainingConfig config)
        {
            var path = new DatasetPlaces(folder).Locate(
                DatasetRequest.For(config, Split.Train, options.DataRoot),
                sha256: null
            );
            return config with { Dataset = config.Dataset with { Path = path } };
        }
    }
}

/// <summary>The grain that checks a sweep's data on a worker's server, for a gateway. Its key is the id of a device.</summary>
public interface IDataCheckGrain : IGrainWithStringKey
{
    /// <inheritdoc cref="SweepAdmission.CheckData"/>
    [Orleans.Concurrency.AlwaysInterleave]
    Task<string?> Check(string id, SweepSpec spec, bool mustFinish, string? earlier);
}

[DevicePlacement]
internal sealed class DataCheckGrain(ServerOptions options, TimeProvider time) : Grain, IDataCheckGrain
{
    public Task<string?> Check(string id, SweepSpec spec, bool mustFinish, string? earlier) =>
        SweepAdmission.CheckData(id, spec, mustFinish, earlier, options, time);
}
