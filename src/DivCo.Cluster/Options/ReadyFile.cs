using System.Text.Json;
using DivCo.Formats;

namespace DivCo.Cluster.Options;

/// <summary>The file from which the parent process learns that the server is ready, and at which addresses.</summary>
internal static class ReadyFile
{
    public static void Write(ServerOptions options)
    {
        if (options.Settings.ReadyFile is not { } path)
        {
            return;
        }

        var ready = new
        {
            pid = Environment.ProcessId,
            api = options.Role == ServerRole.Silo ? null : FormatAddress(options.ApiAddress),
            exchange = options.Role == ServerRole.Gateway ? null : FormatAddress(options.ExchangeAddress),
            admin = FormatAddress(options.AdminAddress),
        };
        AtomicFile.Write(path, JsonSerializer.Serialize(ready));
    }

    private static string FormatAddress(Uri address) => address.ToString().TrimEnd('/');
}
