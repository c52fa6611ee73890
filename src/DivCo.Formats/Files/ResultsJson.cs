using System.Text.Json.Nodes;
using DivCo.Api.V1;
using Google.Protobuf;

namespace DivCo.Formats;

/// <summary>
/// JSON of the API's messages, for sweep.json and for <c>--output json</c>. It's protobuf's JSON, including zeros and empty lists.
/// Protobuf writes NaN and infinity as strings, and other tools then read the whole column as strings. This class writes null instead.
/// </summary>
public static class ResultsJson
{
    private static readonly JsonFormatter _formatter = new(
        JsonFormatter.Settings.Default.WithPreserveProtoFieldNames(true).WithFormatDefaultValues(true)
    );
    private static readonly JsonParser _parser = new(JsonParser.Settings.Default.WithIgnoreUnknownFields(true));

    /// <summary>Fields that hold a number, or a map from names to numbers.</summary>
    private static readonly string[] _numbers = ["metrics", "values", "value", "best_value"];

    /// <summary>Writes a message on one line.</summary>
    public static string Write(IMessage message) =>
        ReplaceNumbers(_formatter.Format(message), ["\"NaN\"", "\"Infinity\"", "\"-Infinity\""], null);

    /// <summary>Writes a sweep on one line, in parts that hold at most one trial. The sweep must have a status.</summary>
    public static IEnumerable<string> WriteInParts(Sweep sweep)
    {
        var rest = sweep.Clone();
        rest.Status.Trials.Clear();
        var json = JsonNode.Parse(Write(rest))!;
        var placeholder = $"{Guid.NewGuid()}";
        json["status"]!["trials"] = new JsonArray(placeholder);
        var frame = json.ToJsonString().Split($"\"{placeholder}\"");
        var trials = sweep.Status.Trials.Select((trial, i) => i == 0 ? Write(trial) : $",{Write(trial)}");
        return trials.Prepend(frame[0]).Append(frame[1]);
    }

    /// <summary>Reads the output of <see cref="Write"/>. Numbers that are null become NaN.</summary>
    /// <exception cref="InvalidDataException">The text isn't JSON of this message.</exception>
    public static T Read<T>(string text)
        where T : IMessage<T>, new() =>
        UntrustedJson.Parse(() => _parser.Parse<T>(ReplaceNumbers(text, ["null"], "NaN")));

    /// <param name="old">JSON texts of the values to replace.</param>
    private static string ReplaceNumbers(string text, string[] old, string? replacement)
    {
        if (!old.Any(text.Contains) || JsonNode.Parse(text) is not { } json)
        {
            return text;
        }

        Replace(json, isMapOfNumbers: false);
        return json.ToJsonString();

        void Replace(JsonNode? node, bool isMapOfNumbers)
        {
            foreach (var item in node as JsonArray ?? [])
            {
                Replace(item, isMapOfNumbers: false);
            }

            foreach (var (name, value) in (node as JsonObject)?.ToList() ?? [])
            {
                if (name == ArgumentValue.Group && value is JsonObject)
                {
                    continue; // an argument may have any name, and be null or "NaN"
                }

                var holdsNumbers = isMapOfNumbers || _numbers.Contains(name);
                if (value is JsonArray or JsonObject)
                {
                    Replace(value, holdsNumbers);
                }
                else if (holdsNumbers && old.Contains(value?.ToJsonString() ?? "null"))
                {
                    node![name] = replacement;
                }
            }
        }
    }
}
