using System.CommandLine;
using System.CommandLine.Parsing;
using System.Globalization;
using System.Text.Json.Nodes;
using DivCo.Cli.Output;
using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Commands;

/// <summary><c>divco usage</c>: shows how many device-hours each team, owner or sweep has used. This includes deleted sweeps.</summary>
internal static class UsageCommand
{
    private const string DayFormat = "yyyy-MM-dd",
        None = "-",
        Unknown = "unknown",
        Deleted = "(deleted)";

    /// <summary>Time limit for the server's answer. It's long, because the server has to read the records of all sweeps.</summary>
    private static readonly TimeSpan _timeout = TimeSpan.FromMinutes(5);

    public static readonly Option<DateOnly?> Since = new("--since")
    {
        Description =
            "First day to count, such as 7d for a week ago, or 2026-12-01; days begin at midnight UTC (default: all days)",
        HelpName = "day",
        CustomParser = ParseSince,
    };

    public static readonly Option<string> By = new("--by")
    {
        Description = "team, owner or sweep",
        HelpName = "column",
        DefaultValueFactory = _ => "team",
        Validators =
        {
            result =>
            {
                if (result.GetValueOrDefault<string>() is var by and not ("team" or "owner" or "sweep"))
                {
                    result.AddError($"--by {by}: must be team, owner or sweep");
                }
            },
        },
    };

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var connection = SweepCommands.Connect(arguments);
        var (since, by) = (arguments.GetValue(Since), arguments.GetRequiredValue(By));
        var usage = await connection.Cluster.GetUsageAsync(
            new GetUsageRequest { Since = since?.ToDateTime(TimeOnly.MinValue, DateTimeKind.Utc).ToTimestamp() },
            deadline: TimeProvider.System.GetUtcNow().UtcDateTime + _timeout,
            cancellationToken: cancel
        );
        var rows = SumBy(by, usage.Entries);
        if (terminal.Json)
        {
            terminal.WriteJson(
                new JsonObject
                {
                    ["since"] = since?.ToString(DayFormat, CultureInfo.InvariantCulture),
                    ["usage"] = new JsonArray([.. rows.Select(row => ToJson(row, by))]),
                }
            );
            return ExitCode.Ok;
        }

        string[] headings = by switch
        {
            "sweep" => ["sweep", "device-hours", "owner", "team"],
            "owner" => ["owner", "device-hours", "team"],
            _ => ["team", "device-hours"],
        };
        terminal.WriteTable(
            "no device was used",
            headings,
            rows.Select(row => headings.Select(heading => Format(row, heading)).ToArray())
        );
        if (usage.Entries.Any(entry => entry.IsPartial))
        {
            terminal.Out.WriteLine(
                "'+' and 'unknown' mean that some device-hours are missing: an earlier release didn't count them, or their records were lost"
            );
        }

        return ExitCode.Ok;
    }

    /// <summary>Adds up the device-hours of each team, owner or sweep, and returns the largest sum first.</summary>
    private static IReadOnlyList<UsageEntry> SumBy(string by, IEnumerable<UsageEntry> entries) =>
        [
            .. entries
                .GroupBy(entry => WithoutOtherColumns(entry, by))
                .Select(group =>
                {
                    var sum = group.Key.Clone();
                    sum.DeviceSeconds = group.Sum(entry => entry.DeviceSeconds);
                    sum.IsPartial = group.Any(entry => entry.IsPartial);
                    return sum;
                })
                .OrderByDescending(entry => entry.DeviceSeconds)
                .ThenBy(entry => entry.SweepId, StringComparer.Ordinal),
        ];

    /// <summary>
    /// Returns a copy of an entry that only identifies its row in the table. For example, if <paramref name="by"/> is "owner", the copy contains the
    /// owner and the team. Entries with equal copies are added up in one row.
    /// </summary>
    private static UsageEntry WithoutOtherColumns(UsageEntry entry, string by)
    {
        var columns = entry.Clone();
        (columns.DeviceSeconds, columns.IsPartial) = (0, false);
        if (by != "sweep")
        {
            columns.SweepId = "";
        }

        if (by == "team")
        {
            columns.ClearOwner();
        }

        return columns;
    }

    private static string Format(UsageEntry row, string heading) =>
        heading switch
        {
            "sweep" => row.SweepId.Length > 0 ? row.SweepId : Deleted,
            "owner" => row.HasOwner ? row.Owner : Unknown,
            "team" => row.HasTeam ? row.Team : None,
            _ => FormatHours(row),
        };

    /// <summary>Formats device-hours, such as 12.50. In 12.50+, the plus sign means that some device-hours weren't counted.</summary>
    private static string FormatHours(UsageEntry row)
    {
        if (row is { IsPartial: true, DeviceSeconds: 0 })
        {
            return Unknown;
        }

        var hours = (row.DeviceSeconds / 3600).ToString("0.00", CultureInfo.InvariantCulture);
        return row.IsPartial ? $"{hours}+" : hours;
    }

    private static JsonObject ToJson(UsageEntry row, string by)
    {
        var json = new JsonObject();
        if (by == "sweep")
        {
            json["sweep"] = SweepJson.NullIfEmpty(row.SweepId);
        }

        if (by != "team")
        {
            json["owner"] = row.HasOwner ? row.Owner : null;
        }

        json["team"] = row.HasTeam ? row.Team : null;
        json["device_hours"] = row is { IsPartial: true, DeviceSeconds: 0 } ? null : row.DeviceSeconds / 3600;
        json["is_partial"] = row.IsPartial;
        return json;
    }

    private static DateOnly? ParseSince(ArgumentResult result)
    {
        const int MaxDays = 36_500;
        var text = result.Tokens.Single().Value;
        if (DateOnly.TryParseExact(text, DayFormat, CultureInfo.InvariantCulture, DateTimeStyles.None, out var day))
        {
            return day;
        }

        if (
            text.EndsWith('d')
            && int.TryParse(text[..^1], NumberStyles.None, CultureInfo.InvariantCulture, out var days)
            && days <= MaxDays
        )
        {
            return DateOnly.FromDateTime(TimeProvider.System.GetUtcNow().UtcDateTime).AddDays(-days);
        }

        result.AddError($"--since {text}: must be a number of days, such as 7d, or a day, such as 2026-12-01");
        return null;
    }
}
