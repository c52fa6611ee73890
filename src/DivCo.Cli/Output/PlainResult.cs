using System.Text.Json;
using System.Text.Json.Nodes;
using Google.Protobuf;

namespace DivCo.Cli.Output;

/// <summary>Output of a command's result, which is a plain object or a message of the API.</summary>
internal static class PlainResult
{
    private static readonly JsonSerializerOptions _json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
    };

    public static JsonNode ToJson(object result) =>
        result is IMessage message ? SweepJson.Message(message) : JsonSerializer.SerializeToNode(result, _json)!;

    /// <summary>Writes a command's result in the format that the user chose.</summary>
    public static void WriteResult(this Terminal terminal, object result, string text)
    {
        if (terminal.Json)
        {
            terminal.WriteJson(ToJson(result));
        }
        else
        {
            terminal.Out.WriteLine(text);
        }
    }
}
