using DivCo.Cluster.Commands;
using DivCo.Cluster.Options;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Data;
using DivCo.Training.Rules;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>The checks that a sweep must pass before it gets new trials, whether by submit, add or extend.</summary>
internal sealed class SweepAdmission(ServerOptions options, TimeProvider time)
{
    /// <summary>Time limit for checking the data and the networks of a sweep. Clients wait longer than this for an answer.</summary>
    private static readonly TimeSpan _checkTimeout = TimeSpan.FromSeconds(20);

    /// <summary>Checks the settings, the caller's right to read the images, the data and the networks, in this order.</summary>
    /// <param name="id">Id of the sweep, whose results may exist even if the sweep is new to this cluster.</param>
    /// <param name="spec">The complete spec of the new trials.</param>
    /// <param name="existing">The sweep that gets the trials. Null for a new sweep.</param>
    /// <returns>The spec to store. For images that have moved, it has the path under which the sweep knows them.</returns>
    /// <exception cref="RpcException">A check failed.</exception>
    public async Task<SweepSpec> Check(string id, SweepSpec spec, Sweep? existing, ServerCallContext context)
    {
        Refuse(SweepSpecRules.Check(spec));

        // A sweep keeps the folders that its submitter was allowed to read, even if an operator extends it.
        var isOwner = AccessGate.CallerOf(context.GetHttpContext()).IsOwner;
        var admitted = existing is null ? [] : DatasetBounds.Check(existing.Spec, isOwner);
        Refuse([.. DatasetBounds.Check(spec, isOwner).Except(admitted), .. FindMissingNetworks(spec)]);

        try
        {
            var (began, folder) = (time.GetTimestamp(), options.GetSweepFolder(id));
            var places = new DatasetPlaces(folder);
            await CheckData(
                spec,
                new DatasetRecord(folder, options.DataRoot),
                places.FindMoved(spec),
                context.CancellationToken
            );

            var located = spec.Clone();
            DatasetFields.Replace(located, (_, path) => places.List(path, options.DataRoot)[0]);
            await CheckNetworks(located, _checkTimeout - time.GetElapsedTime(began), context.CancellationToken);
            return places.WithKnownPaths(spec);
        }
        catch (DatasetException e)
        {
            throw new RpcException(new Status(StatusCode.FailedPrecondition, e.Message));
        }
    }

    private static void Refuse(IReadOnlyList<Violation> violations)
    {
        if (violations.Count > 0)
        {
            throw ApiErrors.InvalidSpec(violations);
        }
    }

    private IEnumerable<Violation> FindMissingNetworks(SweepSpec spec) =>
        from network in NetworkFields.ValuesIn(spec)
        where !NetworkFields.IsHash(network.Value) || !File.Exists(options.NetworkFile(network.Value))
        select new Violation(
            network.Field,
            $"this cluster has no network '{network.Value}'; submit the sweep with divco, which uploads its files, or call NetworkService.Upload"
        );

    /// <summary>
    /// Reports a missing, damaged or changed data set before any trial starts. If checking a large image folder takes too long, the trials report its errors
    /// when they start. A gateway has no data sets, so it also leaves the check to the trials.
    /// </summary>
    /// <param name="moved">The result of <see cref="DatasetPlaces.FindMoved"/>.</param>
    private async Task CheckData(
        SweepSpec spec,
        DatasetRecord record,
        IReadOnlyDictionary<string, string> moved,
        CancellationToken call
    )
    {
        if (options.Role == ServerRole.Gateway)
        {
            return;
        }

        // The files don't depend on the image size, so check each folder only once, in the variant with the strictest requirements.
        var sets = SweepDatasets
            .List(spec, options.DataRoot)
            .Take(SweepDatasets.MaxChecked)
            .OrderBy(set => (set.LoadSize ?? set.ImageSize).Shorter - set.ImageSize.Shorter)
            .DistinctBy(set =>
                (set.Name, set.Path, set.Kind, set.Channels, set.InputChannels, set.Path is null ? set.ImageSize : 0)
            );
        using var timeout = new CancellationTokenSource();
        var ended = timeout.Token;
        try
        {
            await Task.Run(
                    () =>
                    {
                        using var reading = new ReadingScope(_ => { }, _checkTimeout, ended); // the trials continue the pack
                        foreach (var request in sets)
                        {
                            record.Check(request, moved.GetValueOrDefault(request.Path ?? ""));
                        }
                    },
                    ended
                )
                .WaitAsync(_checkTimeout, time, call);
        }
        catch (TimeoutException) { }
        finally
        {
            await timeout.CancelAsync();
        }
    }

    /// <summary>
    /// Reports networks that don't fit the sweep's trials before any trial starts. If the check takes longer than <paramref name="timeout"/>,
    /// the trials report such networks when they start.
    /// </summary>
    private async Task CheckNetworks(SweepSpec spec, TimeSpan timeout, CancellationToken call)
    {
        var networks = NetworkFields.ValuesIn(spec).Select(network => network.Value).Distinct().ToList();
        if (networks.Count == 0 || timeout <= TimeSpan.Zero)
        {
            return;
        }

        using var limit = CancellationTokenSource.CreateLinkedTokenSource(call);
        limit.CancelAfter(timeout);
        try
        {
            // If the comparison itself fails, the trials report the problems when they start.
            var (found, _) = await NetworkChecks.Run(
                () =>
                    NetworkComparison.RunAsync(
                        NetworkFields.ReplaceValues(spec, options.NetworkFile),
                        unusable: [],
                        options.Devices is [{ Gpu: { } gpu }, ..]
                            ? DeviceChoice.Cuda([gpu.Number])
                            : DeviceChoice.Cpu(1),
                        options.DataRoot,
                        limit.Token
                    ),
                limit.Token
            );
            Refuse([
                .. found
                    .Where(finding => finding.IsError)
                    .Select(finding => new Violation(finding.Field, WithoutFiles(finding.Message))),
            ]);
        }
        catch (OperationCanceledException) when (!call.IsCancellationRequested) { }

        // The messages name the files by their hashes, which mean nothing to the caller.
        string WithoutFiles(string message) =>
            networks.Aggregate(message, (text, network) =>
                text.Replace(Path.GetFileName(options.NetworkFile(network)), "the network", StringComparison.Ordinal)
            );
    }
}
