using System.Text.Json;
using System.Text.Json.Nodes;
using DivCo.Protocol.V1;
using Google.Protobuf;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Output;

/// <summary>JSON output of all commands: one object per line, with snake_case names and lower-case states.</summary>
internal static class SweepJson
{
    private static readonly JsonFormatter Wire = new(JsonFormatter.Settings.Default.WithPreserveProtoFieldNames(true));

    public static JsonObject From(Sweep sweep, bool withSpec = false)
    {
        var json = new JsonObject
        {
            ["id"] = sweep.Id,
            ["state"] = Display.Format(sweep.Status?.State ?? State.Unspecified),
            ["reason"] = sweep.Status?.Reason,
            ["revision"] = sweep.Status?.Revision,
            ["submitted_at"] = sweep.Status?.SubmittedAt is { } at ? at.ToDateTimeOffset().ToString("O") : null,
            ["submitted_by"] = NullIfEmpty(sweep.Status?.SubmittedBy),
            ["team"] = NullIfEmpty(sweep.Status?.Team),
            ["time_spent"] = Message(sweep.Status?.TimeSpent),
            ["results"] = NullIfEmpty(sweep.Status?.Results),
            ["best"] = NullIfEmpty(sweep.Status?.Best),
            ["trials"] = new JsonArray([.. (sweep.Status?.Trials ?? []).Select(From)]),
        };
        if (withSpec)
        {
            json["spec"] = Message(sweep.Spec);
        }

        return json;
    }

    public static JsonObject From(Trial trial) =>
        new()
        {
            ["id"] = trial.Id,
            ["parameters"] = new JsonObject(
                trial
                    .Parameters.OrderBy(drawn => drawn.Key, StringComparer.Ordinal)
                    .Select(drawn => KeyValuePair.Create(drawn.Key, From(drawn.Value)))
            ),
            ["state"] = Display.Format(trial.State),
            ["reason"] = trial.Reason,
            ["remark"] = NullIfEmpty(trial.Remark),
            ["step"] = trial.Step,
            ["steps"] = trial.Steps,
            ["rank"] = trial.HasRank ? trial.Rank : null,
            ["metrics"] = Metrics(trial.Metrics),
            ["devices"] = new JsonArray([.. trial.Devices.Select(device => JsonValue.Create(device))]),
            ["checkpoint"] = NullIfEmpty(trial.Checkpoint?.Path),
            ["weights_sha256"] = NullIfEmpty(trial.Checkpoint?.WeightsSha256),
            ["state_sha256"] = NullIfEmpty(trial.Checkpoint?.StateSha256),
            ["sample"] = NullIfEmpty(trial.Sample),
            ["time_spent"] = Message(trial.TimeSpent),
            ["collapse"] = trial.Collapse is null
                ? null
                : new JsonObject
                {
                    ["step"] = trial.Collapse.Step,
                    ["reason"] = trial.Collapse.Reason,
                    ["evidence"] = Metrics(trial.Collapse.Evidence),
                },
        };

    public static JsonObject From(MetricsReport report) =>
        new()
        {
            ["step"] = report.Step,
            ["at"] = report.At?.ToDateTimeOffset().ToString("O"),
            ["metrics"] = Metrics(report.Metrics),
        };

    public static JsonNode? Message(IMessage? message) => message is null ? null : JsonNode.Parse(Wire.Format(message));

    public static JsonObject Metrics(IEnumerable<KeyValuePair<string, double>> metrics) =>
        new(
            metrics
                .OrderBy(metric => metric.Key, StringComparer.Ordinal)
                .Select(metric =>
                    KeyValuePair.Create(metric.Key, double.IsFinite(metric.Value) ? (JsonNode?)metric.Value : null)
                )
        );

    public static void WriteJson(this Terminal terminal, JsonNode json)
    {
        terminal.HasResult = true;
        terminal.Out.WriteLine(json.ToJsonString(JsonSerializerOptions.Default));
    }

    /// <summary>Writes the errors of a failed command as JSON, if the user asked for JSON and there is no result.</summary>
    public static void WriteFailure(this Terminal terminal, ExitCode code)
    {
        if (terminal.Json && code != ExitCode.Ok && !terminal.HasResult)
        {
            terminal.WriteJson(
                new JsonObject
                {
                    ["error"] = new JsonObject
                    {
                        ["code"] = (int)code,
                        ["kind"] = code.ToString().ToLowerInvariant(),
                        ["messages"] = new JsonArray([
                            .. terminal.ErrorMessages.Select(line => JsonValue.Create(line)),
                        ]),
                    },
                }
            );
        }
    }

    public static string? NullIfEmpty(string? text) => string.IsNullOrEmpty(text) ? null : text;

    private static JsonNode? From(Value value) =>
        value.KindCase switch
        {
            Value.KindOneofCase.NumberValue when double.IsFinite(value.NumberValue) => value.NumberValue,
            Value.KindOneofCase.StringValue => value.StringValue,
            Value.KindOneofCase.BoolValue => value.BoolValue,
            _ => null,
        };
}
