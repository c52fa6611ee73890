using System.Text.Json;
using System.Text.Json.Nodes;
using DivCo.Protocol;
using Google.Protobuf;

namespace DivCo.Cli.Output;

/// <summary>JSON output of all commands: one object per line, with snake_case names.</summary>
internal static class SweepJson
{
    public static JsonNode Message(IMessage message) => JsonNode.Parse(ResultsJson.Write(message))!;

    /// <summary>Writes a message of the API in the same form as sweep.json.</summary>
    public static void WriteJson(this Terminal terminal, IMessage message) => terminal.WriteJson(Message(message));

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
}
