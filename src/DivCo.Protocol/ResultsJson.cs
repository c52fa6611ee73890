using System.Text.Json.Nodes;
using Google.Protobuf;

namespace DivCo.Protocol;

/// <summary>
/// JSON of protobuf messages in results files. Protobuf writes NaN and infinity as strings, and other tools then read the whole column as
/// strings. This class writes null instead.
/// </summary>
public static class ResultsJson
{
    private static readonly JsonFormatter _formatter = new(
        JsonFormatter.Settings.Default.WithPreserveProtoFieldNames(true)
    );
    private static readonly JsonParser _parser = new(JsonParser.Settings.Default.WithIgnoreUnknownFields(true));

    private static readonly string[] _notFinite = ["NaN", "Infinity", "-Infinity"];

    /// <summary>Fields that hold a number, or a map from names to numbers.</summary>
    private static readonly string[] _numbers = ["metrics", "evidence", "values", "value", "best_value", "hypervolume"];

    /// <summary>Writes a message on one line.</summary>
    public static string Write(IMessage message)
    {
        var text = _formatter.Format(message);
        if (!_notFinite.Any(word => text.Contains($"\"{word}\"", StringComparison.Ordinal)))
        {
            return text;
        }

        var json = JsonNode.Parse(text)!;
        Replace(json, isNumber: false);
        return json.ToJsonString();
    }

    /// <summary>
    /// Reads the output of <see cref="Write"/>. Numbers that <see cref="Write"/> replaced by null are absent.
    /// </summary>
    /// <exception cref="InvalidJsonException">The text isn't JSON, and doesn't contain the word null.</exception>
    /// <exception cref="InvalidDataException">The text isn't JSON, but contains the word null. Another parser reads such texts first.</exception>
    /// <exception cref="InvalidProtocolBufferException">The text is JSON, but not of this message.</exception>
    public static T Read<T>(string text)
        where T : IMessage<T>, new()
    {
        ArgumentNullException.ThrowIfNull(text);
        if (!text.Contains("null", StringComparison.Ordinal))
        {
            return _parser.Parse<T>(text);
        }

        try
        {
            var json = JsonNode.Parse(text);
            RemoveNulls(json);
            return _parser.Parse<T>(json?.ToJsonString() ?? "null");
        }
        catch (System.Text.Json.JsonException e)
        {
            throw new InvalidDataException($"isn't JSON: {e.Message}", e);
        }
    }

    /// <param name="isNumber">True if the node maps names to numbers.</param>
    private static void Replace(JsonNode? node, bool isNumber)
    {
        if (node is JsonArray array)
        {
            foreach (var item in array)
            {
                Replace(item, isNumber: false);
            }
        }
        else if (node is JsonObject members)
        {
            foreach (var (name, value) in members.ToList())
            {
                var holdsNumber = isNumber || _numbers.Contains(name);
                if (holdsNumber && value is JsonValue text && text.TryGetValue<string>(out var word))
                {
                    members[name] = _notFinite.Contains(word) ? null : word;
                }
                else
                {
                    Replace(value, holdsNumber);
                }
            }
        }
    }

    private static void RemoveNulls(JsonNode? node)
    {
        if (node is JsonArray array)
        {
            foreach (var item in array)
            {
                RemoveNulls(item);
            }
        }
        else if (node is JsonObject members)
        {
            foreach (var (name, value) in members.ToList())
            {
                if (value is null)
                {
                    members.Remove(name);
                }
                else
                {
                    RemoveNulls(value);
                }
            }
        }
    }
}
