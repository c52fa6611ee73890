using System.Text.Json.Nodes;
using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Search;
using Google.Protobuf;

namespace DivCo.Cluster.Results;

/// <summary>The test for a sweep whose settings this version doesn't know. Ignoring such a setting would change its training.</summary>
internal static class OtherVersion
{
    /// <summary>Returns a message if a sweep is from another version. Null if it isn't, or if its decisions are missing or damaged.</summary>
    public static string? Explain(SweepFolder sweep) =>
        FindUnknownSetting(sweep) is { } setting
            ? $"{sweep.Id} is from another version of divco ({Violation.Shorten(setting)}); "
                + $"continue it with that version, or get its weights with: divco export {ShellText.Quote(sweep.Root)}"
            : null;

    private static string? FindUnknownSetting(SweepFolder sweep)
    {
        try
        {
            var first = File.ReadLines(sweep.Resolve(sweep.Decisions)).FirstOrDefault("{}");
            var json = UntrustedJson.Parse(() => JsonNode.Parse(first)?["sweep"]?["spec"]?.ToJsonString() ?? "{}");
            var spec = ResultsJson.Read<SweepSpec>(json);
            if (spec.Parameters.Keys.FirstOrDefault(path => ParameterPath.Find(path) is null) is { } unknown)
            {
                return $"Unknown field: {unknown}";
            }

            if (spec.HasMethod && SearchMethods.All.All(method => method.Name != spec.Method))
            {
                return $"Unknown method: {spec.Method}";
            }

            return UntrustedJson.Parse(() => FindStrictError(json));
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
