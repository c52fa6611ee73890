using System.CommandLine;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;

namespace DivCo.Cli.Commands;

/// <summary>The options for a command's own servers. <c>run</c> has all of them; <c>resume</c> and <c>extend</c> have some.</summary>
/// <param name="Results">The results folder.</param>
/// <param name="Commands">The commands to suggest for the sweeps in that folder.</param>
internal sealed record RunOptions(string Results, Uri Server, NextCommands Commands)
{
    /// <summary>Null if the user hasn't chosen any.</summary>
    public DeviceChoice? Devices { get; private init; }

    public int Processes { get; private init; }

    /// <summary>Port of the first server. 0 for any free one.</summary>
    public int Port { get; private init; }

    public string? AllowedHosts { get; private init; }

    /// <summary>The program to start as a server. Null for divco itself.</summary>
    public string? ServerPath { get; private init; }

    public bool TrustsCode { get; private init; }

    public bool TrainsAnew { get; private init; }

    /// <param name="stored">The sweep that the command continues. Null to use the folder of <c>--results</c>.</param>
    public static RunOptions Read(ParseResult arguments, SweepFolder? stored)
    {
        var results = stored?.Results.Root ?? arguments.GetValue(Arguments.Results)!;
        var commands = SweepLocation.CreateCommandsForResults(results, arguments);
        return new(results, arguments.GetValue(Arguments.Server)!, commands)
        {
            Devices = arguments.GetValue(Arguments.Devices),
            Processes = arguments.IsGiven(Arguments.Processes) ? arguments.GetValue(Arguments.Processes) : 1,
            Port = arguments.GetValue(Arguments.Port) ?? 0,
            AllowedHosts = arguments.GetValue(Arguments.AllowedHosts),
            ServerPath = arguments.GetValue(Arguments.ServerPath),
            TrustsCode = arguments.GetValue(Arguments.TrustCode),
            TrainsAnew = arguments.GetValue(Arguments.NoResume),
        };
    }

    /// <summary>Opens the results folder for reading.</summary>
    public ClusterConnection OpenResults(CancellationToken cancel) =>
        ClusterConnection.ToFolder(Path.GetFullPath(Results), Server, cancel);
}
