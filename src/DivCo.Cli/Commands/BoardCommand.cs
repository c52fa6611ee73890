using System.CommandLine;
using DivCo.Board;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco board</c>: shows sweeps in a browser. If a server runs on this machine, it already serves the pages, so the command only prints their
/// address. Otherwise, it serves the pages of a remote cluster or of a results folder, until Ctrl-C.
/// </summary>
internal static class BoardCommand
{
    public static async Task RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var connection = NearestServer.ConnectToAny(arguments, cancel);
        var port = arguments.GetValue(Arguments.Port) ?? 0;
        var hosts = arguments.GetValue(Arguments.AllowedHosts);
        if (connection.Folder is { } folder)
        {
            terminal.WriteInfo(
                $"showing the results in {Display.FormatPath(folder)}, without a server; press Ctrl-C to quit"
            );
        }
        else if (connection.Address.IsLoopback && port == 0 && hosts is null)
        {
            await WriteAddressAsync(connection, terminal, cancel);
            return;
        }

        if (IsOutputAFile(terminal))
        {
            throw new CommandException(
                ExitCode.Usage,
                "standard output is a file, where others could read the login address; run divco board in a terminal"
            );
        }

        await LocalBoard.RunAsync(
            connection.Calls,
            connection.Folder ?? "",
            connection.Address,
            port,
            hosts,
            terminal.WriteInfo,
            cancel
        );
    }

    /// <summary>Prints the address of a sweep's page. It only logs the browser in if a person is watching, because others may read a log.</summary>
    public static async Task WriteLinkAsync(
        Uri server,
        Credentials credentials,
        string id,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        var page = $"sweeps/{id}";
        if (terminal.IsWatched)
        {
            var login = await BoardAddress.CreateAsync(server, credentials, page, cancel);
            terminal.WriteInfo($"in a browser: {login}", MessageKind.Login);
            return;
        }

        var command = NextCommands.ForServer(server).Format("board");
        terminal.WriteInfo($"in a browser: {new Uri(server, page)} (to log in, run: {command})", MessageKind.Progress);
    }

    private static async Task WriteAddressAsync(ClusterConnection server, Terminal terminal, CancellationToken cancel)
    {
        // Check that the server answers and allows access. If not, this call fails with a clear message.
        await server.ListDevicesAsync(cancel);
        if (IsOutputAFile(terminal))
        {
            terminal.WriteInfo($"{server.Address}");
            terminal.Error.WriteLine(
                "the login address isn't written to a file, where others could read it; run divco board in a terminal"
            );
            return;
        }

        terminal.WriteInfo($"{await BoardAddress.CreateAsync(server.Address, server.Credentials, "", cancel)}");
    }

    /// <summary>Returns whether the output goes to a file, which others may read later. Only files can seek, terminals and pipes can't.</summary>
    private static bool IsOutputAFile(Terminal terminal)
    {
        const int Output = 1,
            Error = 2;
        using var handle = new SafeFileHandle(terminal.Json ? Error : Output, ownsHandle: false);
        using var output = new FileStream(handle, FileAccess.Write, bufferSize: 0);
        return output.CanSeek;
    }
}
