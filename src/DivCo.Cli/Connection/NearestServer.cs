using System.Net.Sockets;
using System.Text.Json;
using DivCo.Cli.Output;
using DivCo.Cluster.Results;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Grpc.Core;

namespace DivCo.Cli.Connection;

/// <summary>Chooses where a command finds its sweeps: at a server, or in a results folder.</summary>
internal static class NearestServer
{
    private static readonly TimeSpan _timeout = TimeSpan.FromMilliseconds(300);

    /// <summary>
    /// Connects a command whose user named neither a server nor a folder. First tries the server of a <c>divco run</c>
    /// that uses the results folder, then the default address. If no server is running, reads the results folder.
    /// </summary>
    /// <param name="usual">The default address, on which <c>divco serve</c> listens.</param>
    public static ClusterConnection Connect(string results, Uri usual, Credentials credentials)
    {
        var folder = Path.GetFullPath(results);

        // On a full disk, nothing can be proved, but the user must still be able to stop the run.
        if (ListRunServers(folder).FirstOrDefault(run => Serves(run, Credentials.None, folder) != false) is { } found)
        {
            return new ClusterConnection(found, Credentials.None);
        }

        var isFolderRead = !IsListening(usual) && ResultsReader.HasSweeps(folder);
        return isFolderRead ? new ClusterConnection(folder, usual) : new ClusterConnection(usual, credentials);
    }

    /// <summary>Connects a command to the folder that the user named. Uses a server only if it provably serves this very folder.</summary>
    /// <param name="server">The server that the command would use without a folder.</param>
    /// <param name="isServerNamed">True if the command line names this server too.</param>
    /// <exception cref="CommandException">The folder doesn't exist, or the named server doesn't serve it.</exception>
    public static ClusterConnection ConnectToFolder(
        string results,
        Uri server,
        bool isServerNamed,
        Credentials credentials
    )
    {
        var folder = ResultsReader.FolderOf(results);
        if (!Directory.Exists(folder))
        {
            throw new CommandException(ExitCode.NotFound, $"--results {results}: there is no such folder");
        }

        if (isServerNamed)
        {
            return Probe(server, credentials, folder) switch
            {
                true => new ClusterConnection(server, credentials),
                false => throw Disagree("uses another folder"),
                null => throw Disagree("may use another folder, which divco can't check without writing to this one"),
            };
        }

        if (ListRunServers(folder).FirstOrDefault(run => Serves(run, Credentials.None, folder) == true) is { } found)
        {
            return new ClusterConnection(found, Credentials.None);
        }

        return (!server.IsLoopback || IsListening(server)) && Serves(server, credentials, folder) == true
            ? new ClusterConnection(server, credentials)
            : new ClusterConnection(folder, server);

        CommandException Disagree(string problem) =>
            new(ExitCode.Usage, $"--results {results}: --server {server} {problem}; leave out one of the two options");
    }

    /// <summary>Like <see cref="Probe"/>, but also returns null if the server doesn't answer or refuses the call.</summary>
    private static bool? Serves(Uri server, Credentials credentials, string folder)
    {
        try
        {
            return Probe(server, credentials, folder);
        }
        catch (Exception e) when (e is RpcException or CommandException)
        {
            return null;
        }
    }

    /// <summary>Returns whether a server uses a folder for its results. Null if the folder can't be written, so that there is no proof.</summary>
    private static bool? Probe(Uri server, Credentials credentials, string folder)
    {
        using var connection = new ClusterConnection(server, credentials);
        try
        {
            using var probe = new FolderProbe(folder);
            var deadline = TimeProvider.System.GetUtcNow().UtcDateTime + (2 * ClusterConnection.ConnectTimeout);
            return connection.Cluster.FindProbe(new FindProbeRequest { Id = $"{probe.Id}" }, deadline: deadline).Found;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    /// <summary>Returns the addresses that a <c>divco run</c> has noted in a results folder. A copy of the folder has these notes too.</summary>
    private static IEnumerable<Uri> ListRunServers(string folder)
    {
        var ready = Path.Combine(folder, ".divco", "run");
        var files = Directory.Exists(ready) ? Directory.GetFiles(ready, "*.json") : [];
        return files.Order(StringComparer.Ordinal).Select(Read).OfType<Uri>().Where(IsListening);
    }

    private static Uri? Read(string path)
    {
        try
        {
            using var ready = JsonDocument.Parse(File.ReadAllText(path));
            return
                Uri.TryCreate(ready.RootElement.GetProperty("api").GetString(), UriKind.Absolute, out var address)
                && address.IsLoopback
                ? address
                : null;
        }
        catch (Exception e)
            when (e
                    is IOException
                        or UnauthorizedAccessException
                        or JsonException
                        or KeyNotFoundException
                        or InvalidOperationException
            )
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
