using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;

namespace DivCo.Cli.Commands;

internal static class DeviceCommands
{
    private const double Gibi = 1L << 30;

    public static async Task<ExitCode> ListAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        if (arguments.GetValue(Arguments.Here))
        {
            return await MachineReport.WriteAsync(terminal, cancel);
        }

        using var connection = NearestServer.ConnectToAny(arguments, cancel);
        var answer = await connection.ListDevicesAsync(cancel);
        var devices = answer.Devices;
        if (terminal.Json)
        {
            terminal.WriteJson(answer);
            return ExitCode.Ok;
        }

        terminal.WriteTable(
            "no devices",
            devices,
            ("device", device => device.Id),
            ("node", device => device.Node),
            ("group", device => device.Group),
            ("trial", device => DescribeUse(device)),
            ("owner", device => device.Owner.Length > 0 ? device.Owner : "-"),
            ("model", device => device.Model),
            ("memory", device => $"{device.MemoryBytes / Gibi:0} GiB"),
            ("driver", device => device.Driver.Length > 0 ? $"CUDA {device.Driver}" : "-"),
            ("libtorch", device => device.Libtorch.Length > 0 ? device.Libtorch : "-")
        );
        WriteCordons(answer.Cordons, terminal);

        if (devices.Select(device => device.HardwareClass).Except([""]).ToList() is { Count: > 1 } classes)
        {
            terminal.Out.WriteLine(
                $"there are {classes.Count} hardware classes; all devices of a trial must have the same class, because each class computes slightly different results: {string.Join(" | ", classes)}"
            );
        }

        foreach (var warning in answer.Warnings)
        {
            terminal.Out.WriteLine($"warning: {warning}");
        }

        foreach (var build in answer.Servers.GroupBy(server => server.Build))
        {
            var name = build.Key.Length > 0 ? build.Key : "an unknown build";
            terminal.Out.WriteLine($"{string.Join(", ", build.Select(server => server.Name))}: {name}");
        }

        WriteQueue(answer, terminal);
        return ExitCode.Ok;
    }

    public static async Task CordonAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var request = new SetCordonRequest
        {
            Name = arguments.GetRequiredValue(Arguments.CordonName),
            Reason = arguments.GetValue(Arguments.CordonReason) ?? "",
            Lift = arguments.GetValue(Arguments.Lift),
        };
        using var connection = NearestServer.ConnectToAny(arguments, cancel);
        var answer = await connection.Cluster.SetCordonAsync(request, connection.Deadline);
        if (terminal.Json)
        {
            terminal.WriteJson(answer);
            return;
        }

        WriteCordons(answer.Cordons, terminal);
        if (answer.Cordons.Count == 0)
        {
            terminal.Out.WriteLine($"{request.Name} is in service");
        }

        if (!request.Lift && answer.TrialIds.Count > 0)
        {
            terminal.Out.WriteLine(
                $"these trials leave at their next step, as divco devices shows: {string.Join(", ", answer.TrialIds)}"
            );
        }
    }

    private static void WriteCordons(IEnumerable<Cordon> cordons, Terminal terminal)
    {
        foreach (var cordon in cordons)
        {
            var end = cordon.ByOperator ? $"until 'divco cordon --lift {cordon.Name}'" : "until it works again";
            terminal.Out.WriteLine($"{cordon.Name} is cordoned {end}: {cordon.Reason}");
        }
    }

    private static void WriteQueue(ListDevicesResponse answer, Terminal terminal)
    {
        terminal.Out.WriteLine();
        terminal.WriteTable(
            "no trial waits for devices",
            answer.Queue,
            ("place", trial => trial.Place > 0 ? $"{trial.Place}" : "-"),
            ("trial", trial => trial.TrialId),
            ("owner", trial => trial.Owner.Length > 0 ? trial.Owner : "-"),
            ("priority", trial => $"{trial.Priority}"),
            ("waited", trial => Display.Format(TimeSpan.FromSeconds(trial.WaitedSeconds))),
            ("reason", trial => trial.Reason)
        );
        if (answer.MoreQueued > 0)
        {
            terminal.Out.WriteLine($"and {CountText.Format(answer.MoreQueued, "more trial")}");
        }

        foreach (var line in RecentUseText.ListLines(answer))
        {
            terminal.Out.WriteLine(line);
        }
    }

    private static string DescribeUse(Device device) =>
        device switch
        {
            { TrialId.Length: > 0, CordonReason.Length: > 0 } => $"{device.TrialId} (cordoned)",
            { TrialId.Length: > 0 } => device.TrialId,
            { CordonReason.Length: > 0 } => "cordoned",
            _ => "free",
        };
}
