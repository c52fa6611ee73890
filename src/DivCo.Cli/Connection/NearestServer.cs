using System.CommandLine;
using System.Net.Sockets;
using System.Text.Json;
using DivCo.Api.V1;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cluster.Results;
using DivCo.Cluster.Sweeps;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Cli.Connection;

/// <summary>Chooses where a command finds its sweeps: at a server, or in a results folder.</summary>
/// <param name="server">The server that the command line names, or else the default one.</param>
/// <param name="isWanted">Selects the runs whose servers can answer the command.</param>
internal sealed class NearestServer(
    Uri server,
    Credentials credentials,
    Predicate<RunNote> isWanted,
    CancellationToken cancel
)
{
    private static readonly TimeSpan _timeout = TimeSpan.FromMilliseconds(300);

    /// <summary>Connects to the sweeps that the command line means. A folder that the user names wins over any server.</summary>
    /// <param name="id">The sweep or trial that the command is about. Null to take it from the usual arguments, if it has one.</param>
    public static ClusterConnection Connect(ParseResult arguments, CancellationToken cancel, string? id = null)
    {
        id ??= arguments.GetValue(Arguments.Sweep)
            ?? arguments.GetValue(Arguments.Trial)
            ?? arguments.GetValue(Arguments.SweepOrTrial);
        return Connect(arguments, run => id is not null && run.Sweep == id.Split('/')[0], cancel);
    }

    /// <summary>Connects a command that is about a server, and not about a sweep. Of several runs, it takes the first.</summary>
    public static ClusterConnection ConnectToAny(ParseResult arguments, CancellationToken cancel) =>
        Connect(arguments, _ => true, cancel);

    private static ClusterConnection Connect(
        ParseResult arguments,
        Predicate<RunNote> isWanted,
        CancellationToken cancel
    )
    {
        var server = arguments.GetValue(Arguments.Server)!;
        var token = Environment.GetEnvironmentVariable("DIVCO_TOKEN");
        var credentials = new Credentials(arguments.GetValue(Arguments.Authority), token);
        var nearest = new NearestServer(server, credentials, isWanted, cancel);
        if (arguments.GetResult(Arguments.Results) is { Implicit: false })
        {
            var isServerNamed = arguments.GetResult(Arguments.Server) is { Implicit: false };
            return nearest.ConnectToFolder(arguments.GetValue(Arguments.Results)!, isServerNamed);
        }

        var canReadFolder = arguments.CommandResult.Command.Options.Contains(Arguments.Results);
        return Arguments.NamesServer(arguments) ? nearest.Open(server) : nearest.ConnectByDefault(canReadFolder);
    }

    /// <summary>
    /// Connects a command whose user named neither a server nor a folder. First tries the server of a <c>divco run</c>
    /// that trains the sweep, then the default address. If no server is running, reads the results folder.
    /// </summary>
    private ClusterConnection ConnectByDefault(bool canReadFolder)
    {
        var folder = Path.GetFullPath(Arguments.UsualResults);

        // On a full disk, nothing can be proved, but the user must still be able to stop the run.
        if (ListRunServers(folder).FirstOrDefault(run => Serves(run, folder, isRun: true) != false) is { } found)
        {
            return Open(found, isRun: true);
        }

        // While runs use the folder, the user doesn't mean a server with other results.
        if (canReadFolder && RunFolder.ListAlive(new ResultsLayout(folder)).Count > 0)
        {
            return ConnectToFolder(folder, isServerNamed: false);
        }

        var isFolderRead = !IsListening(server) && ResultsReader.HasSweeps(folder);
        return isFolderRead ? ClusterConnection.ToFolder(folder, server, cancel) : Open(server);
    }

    /// <summary>Connects a command to the folder that the user named. Uses a server only if it provably serves this very folder.</summary>
    /// <param name="isServerNamed">True if the command line names a server too.</param>
    /// <exception cref="CommandException">The folder doesn't exist, or the named server doesn't serve it.</exception>
    private ClusterConnection ConnectToFolder(string results, bool isServerNamed)
    {
        var folder = ResultsReader.FolderOf(results);
        if (!Directory.Exists(folder))
        {
            throw new CommandException(ExitCode.NotFound, $"--results {results}: there is no such folder");
        }

        if (isServerNamed)
        {
            return Probe(server, folder, isRun: false) switch
            {
                true => Open(server),
                false => throw Disagree("uses another folder"),
                null => throw Disagree("may use another folder, which divco can't check without writing to this one"),
            };
        }

        if (ListRunServers(folder).FirstOrDefault(run => Serves(run, folder, isRun: true) == true) is { } found)
        {
            return Open(found, isRun: true);
        }

        return (!server.IsLoopback || IsListening(server)) && Serves(server, folder, isRun: false) == true
            ? Open(server)
            : ClusterConnection.ToFolder(folder, server, cancel);

        CommandException Disagree(string problem) =>
            new(ExitCode.Usage, $"--results {results}: --server {server} {problem}; leave out one of the two options");
    }

    /// <param name="isRun">True for an address from the results folder, which never gets the user's token.</param>
    private ClusterConnection Open(Uri address, bool isRun = false) =>
        ClusterConnection.ToServer(address, isRun ? Credentials.None : credentials, cancel);

    /// <summary>Like <see cref="Probe"/>, but also returns null if the server doesn't answer or refuses the call.</summary>
    private bool? Serves(Uri address, string folder, bool isRun)
    {
        try
        {
            return Probe(address, folder, isRun);
        }
        catch (Exception e) when (e is RpcException or CommandException)
        {
            return null;
        }
    }

    /// <summary>Returns whether a server uses a folder for its results. Null if the folder can't be written, so that there is no proof.</summary>
    private bool? Probe(Uri address, string folder, bool isRun)
    {
        using var connection = Open(address, isRun);
        try
        {
            using var probe = new FolderProbe(folder);
            var deadline = TimeProvider.System.GetUtcNow().UtcDateTime + ClusterClient.ConnectTimeout;
            return connection.Cluster.FindProbe(new FindProbeRequest { Id = $"{probe.Id}" }, deadline: deadline).Found;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    /// <summary>Returns the addresses that a <c>divco run</c> has noted in a results folder. A copy of the folder has these notes too.</summary>
    private IEnumerable<Uri> ListRunServers(string folder) =>
        from run in RunFolder.List(new ResultsLayout(folder))
        where isWanted(run.Note) && !run.Folder.WasKilled(run.Note)
        orderby run.Note.Number
        from address in run.Folder.ListReadyFiles().Select(Read).OfType<Uri>()
        where IsListening(address)
        select address;

    private static Uri? Read(string path)
    {
        try
        {
            // A stranger can note any address. With a key, the client checks that this user's own server listens there.
            var api = ReadyNote.Read(path)?.Api;
            return api is { IsAbsoluteUri: true, Scheme: "http" } && LocalKey.Find(api) is not null ? api : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or JsonException)
        {
            return null;
        }
    }

    private static bool IsListening(Uri address)
    {
        using var socket = new TcpClient();
        try
        {
            return socket.ConnectAsync(address.Host, address.Port).Wait(_timeout) && socket.Connected;
        }
        catch (AggregateException)
        {
            return false;
        }
    }
}
