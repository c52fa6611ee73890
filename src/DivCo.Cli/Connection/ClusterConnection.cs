using DivCo.Api.V1;
using DivCo.Cli.Output;
using DivCo.Cluster.Sweeps;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Cli.Connection;

/// <summary>A connection to one of a cluster's servers. If no server is running, it can also answer calls from a results folder.</summary>
internal sealed class ClusterConnection : ClusterApi, IDisposable
{
    private readonly ClusterClient? _client;

    private ClusterConnection(CallInvoker calls, ClusterClient? client, CancellationToken cancel)
        : base(() => calls, cancel) => _client = client;

    /// <summary>The server's address. For a folder, that of the server that isn't used, for messages.</summary>
    public required Uri Address { get; init; }

    public Credentials Credentials => _client?.Credentials ?? Credentials.None;

    /// <summary>The results folder that the answers come from. Null if they come from a server.</summary>
    public string? Folder { get; private init; }

    /// <summary>The reader of <see cref="Folder"/>. Null if the answers come from a server.</summary>
    public ResultsReader? Reader { get; private init; }

    public static ClusterConnection ToServer(Uri address, Credentials credentials, CancellationToken cancel)
    {
        var client = new ClusterClient(address, credentials);
        return new(client.Calls, client, cancel) { Address = address };
    }

    public static ClusterConnection ToFolder(string folder, Uri address, CancellationToken cancel)
    {
        FolderReplacement.CompleteAll(new(folder));
        var reader = new ResultsReader(folder);
        return new(reader, client: null, cancel)
        {
            Address = address,
            Folder = folder,
            Reader = reader,
        };
    }

    /// <summary>Returns a sweep with all its trials, and the trial that the id names. That's null for the id of a sweep.</summary>
    /// <exception cref="CommandException">The sweep has no such trial.</exception>
    public async Task<(Sweep Sweep, Trial? Trial)> GetSweepOrTrial(string id)
    {
        var isTrial = TrialId.TryParse(id, out var named);
        var sweep = await GetSweepAsync(isTrial ? named.Sweep : id, withTrials: true);
        var trial = sweep.Status.Trials.FirstOrDefault(one => one.Id == id);
        return isTrial && trial is null
            ? throw new CommandException(ExitCode.NotFound, $"{named.Sweep} has no trial {named.Index} yet")
            : (sweep, trial);
    }

    public void Dispose() => _client?.Dispose();
}
