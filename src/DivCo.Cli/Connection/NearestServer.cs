using System.Net.Sockets;
using System.Text.Json;
using DivCo.Protocol;

namespace DivCo.Cli.Connection;

/// <summary>
/// Finds the server for a command if the user didn't name one. First tries the server of a <c>divco run</c> that uses the results folder, then the
/// default address. If no server is running, the command reads the results folder itself.
/// </summary>
internal static class NearestServer
{
    private static readonly TimeSpan _timeout = TimeSpan.FromMilliseconds(300);

    /// <param name="usual">The default address, on which <c>divco serve</c> listens.</param>
    public static ClusterConnection Connect(string results, Uri usual, Credentials credentials)
    {
        var folder = Path.GetFullPath(results);
        if (FindRunServer(folder) is { } run)
        {
            return new ClusterConnection(run, Credentials.None);
        }

        var isFolderRead = !IsListening(usual) && ResultsReader.HasSweeps(folder);
        return isFolderRead
            ? new ClusterConnection(new ResultsReader(folder), usual)
            : new ClusterConnection(usual, credentials);
    }

    /// <summary>Returns the address of the server of a <c>divco run</c> that uses this results folder. Null if there is none.</summary>
    public static Uri? FindRunServer(string folder)
    {
        var ready = Path.Combine(folder, ".divco", "run");
        return Directory.Exists(ready)
            ? Directory
                .EnumerateFiles(ready, "*.json")
                .Order(StringComparer.Ordinal)
                .Select(Read)
                .FirstOrDefault(address => address is not null && IsListening(address))
            : null;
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
