using System.Text.Json;
using System.Text.Json.Nodes;

namespace DivCo.Cli.Output;

/// <summary>Output of results that are plain objects, not messages of the API.</summary>
internal static class PlainResult
{
    private static readonly JsonSerializerOptions _json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
    };

    public static JsonNode ToJson(object result) => JsonSerializer.SerializeToNode(result, _json)!;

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
