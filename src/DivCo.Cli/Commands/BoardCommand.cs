using System.CommandLine;
using DivCo.Board;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using Grpc.Core;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco board</c>: shows sweeps in a browser. If a server runs on this machine, it already serves the pages, so the command only prints their
/// address. Otherwise, it serves the pages of a remote cluster or of a results folder, until Ctrl-C.
/// </summary>
internal static class BoardCommand
{
    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var connection = NearestServer.Connect(arguments, cancel);
        if (connection.Folder is { } folder)
        {
            terminal.WriteInfo(
                $"showing the results in {Display.FormatPath(folder)}, without a server; press Ctrl-C to quit"
            );
            return await ShowAsync(connection.Calls, folder, arguments, terminal, cancel);
        }

        var hasOwnAddress =
            arguments.GetValue(Arguments.Port) > 0 || arguments.GetValue(Arguments.AllowedHosts) is not null;
        if (connection.Address.IsLoopback && !hasOwnAddress)
        {
            // Check that the server answers and allows access. If not, this call fails with a clear message.
            await connection.ListDevices();
            if (IsOutputAFile(terminal))
            {
                terminal.WriteInfo($"{connection.Address}");
                terminal.Error.WriteLine(
                    "the login address isn't written to a file, where others could read it; run divco board in a terminal"
                );
                return ExitCode.Ok;
            }

            terminal.WriteInfo(
                $"{await BoardAddress.CreateAsync(connection.Address, connection.Credentials, "", cancel)}"
            );
            return ExitCode.Ok;
        }

        return await ShowAsync(connection.Calls, "", arguments, terminal, cancel);
    }

    private static async Task<ExitCode> ShowAsync(
        CallInvoker api,
        string folder,
        ParseResult arguments,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        if (IsOutputAFile(terminal))
        {
            throw new CommandException(
                ExitCode.Usage,
                "standard output is a file, where others could read the login address; run divco board in a terminal"
            );
        }

        var (port, hosts) = (arguments.GetValue(Arguments.Port) ?? 0, arguments.GetValue(Arguments.AllowedHosts));
        await LocalBoard.RunAsync(api, folder, port, hosts, terminal.WriteInfo, cancel);
        return ExitCode.Ok;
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
