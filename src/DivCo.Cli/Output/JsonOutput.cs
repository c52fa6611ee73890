using System.Text.Json;
using System.Text.Json.Nodes;
using DivCo.Formats;
using Google.Protobuf;

namespace DivCo.Cli.Output;

/// <summary>JSON output of all commands: one object per line, with snake_case names.</summary>
internal static class JsonOutput
{
    private static readonly JsonSerializerOptions _json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
    };

    /// <summary>Converts a plain object, or a message of the API. A message gets the same form as in sweep.json.</summary>
    public static JsonNode ToJson(object result) =>
        result is IMessage message
            ? JsonNode.Parse(ResultsJson.Write(message))!
            : JsonSerializer.SerializeToNode(result, _json)!;

    /// <summary>Returns a message as one line of JSON.</summary>
    public static string Format(Message message)
    {
        // The caller prints the text on its own terminal.
        var text = message.Kind switch
        {
            MessageKind.Error => HiddenCharacters.Reveal(message.Text),
            MessageKind.Table => message.Text,
            MessageKind.Progress or MessageKind.Notice or MessageKind.Warning or MessageKind.Login =>
                HiddenCharacters.Escape(message.Text),
        };
        var fields = new
        {
            kind = message.Kind.ToString().ToLowerInvariant(),
            message = text,
            field = message.Field is null ? null : HiddenCharacters.Escape(message.Field),
            message.File,
            message.Line,
            message.Column,
        };
        return ToJson(fields).ToJsonString();
    }

    public static void WriteJson(this Terminal terminal, object result)
    {
        terminal.HasResult = true;
        terminal.Out.WriteLine(ToJson(result).ToJsonString());
    }

    /// <summary>Writes a command's result in the format that the user chose.</summary>
    public static void WriteResult(this Terminal terminal, object result, params IEnumerable<string> lines)
    {
        if (terminal.Json)
        {
            terminal.WriteJson(result);
        }
        else
        {
            terminal.Out.WriteLine(string.Join('\n', lines));
        }
    }

    /// <summary>Writes the errors of a failed command as JSON, if the user asked for JSON and there is no result.</summary>
    public static void WriteFailure(this Terminal terminal, ExitCode code)
    {
        if (terminal.Json && code != ExitCode.Ok && !terminal.HasResult)
        {
            var kind = code.ToString().ToLowerInvariant();
            terminal.WriteJson(
                new
                {
                    error = new
                    {
                        code = (int)code,
                        kind,
                        messages = terminal.ErrorMessages,
                    },
                }
            );
        }
    }
}
