using System.Text.Json.Nodes;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Google.Protobuf;

namespace DivCo.Cluster.Results;

/// <summary>The test for a sweep whose settings this version doesn't know. Ignoring such a setting would change its training.</summary>
internal static class OtherVersion
{
    /// <summary>Returns a message if a sweep is from another version. Null if it isn't, or if its decisions are missing or damaged.</summary>
    public static string? Explain(SweepFolder sweep) =>
        FindUnknownSetting(sweep) is { } setting
            ? $"{sweep.Id} is from another version of divco ({HiddenCharacters.Reveal(Violation.Shorten(setting))}); "
                + $"continue it with that version, or get its weights with: divco export {sweep.Root}"
            : null;

    private static string? FindUnknownSetting(SweepFolder sweep)
    {
        try
        {
            var first = File.ReadLines(sweep.Resolve(sweep.Decisions)).FirstOrDefault("{}");
            var json = UntrustedJson.Parse(() => JsonNode.Parse(first)?["sweep"]?["spec"]?.ToJsonString() ?? "{}");
            var searched = ResultsJson.Read<SweepSpec>(json).Parameters.Keys;
            return searched.FirstOrDefault(path => ParameterPath.Find(path) is null) is { } unknown
                ? $"Unknown field: {unknown}"
                : UntrustedJson.Parse(() => FindStrictError(json));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or InvalidDataException)
        {
            return null;
        }
    }

    private static string? FindStrictError(string json)
    {
        try
        {
            JsonParser.Default.Parse<SweepSpec>(json);
            return null;
        }
        catch (InvalidProtocolBufferException e)
        {
            return e.Message;
        }
    }
}
