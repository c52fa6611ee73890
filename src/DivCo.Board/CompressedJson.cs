using System.IO.Compression;
using System.Text.Json;
using DivCo.Protocol;

namespace DivCo.Board;

/// <summary>Sends the data of charts as JSON. Compresses it if the browser supports that, because ten thousand trials take half a megabyte.</summary>
internal static class CompressedJson
{
    public static IResult Send(HttpContext call, object data)
    {
        call.Response.Headers.CacheControl = "no-store";
        if (!call.Request.Headers.AcceptEncoding.ToString().Contains("br", StringComparison.Ordinal))
        {
            return Results.Json(data);
        }

        call.Response.Headers.ContentEncoding = "br";
        return Results.Stream(
            async body =>
            {
                await using var brotli = new BrotliStream(body, CompressionLevel.Fastest);
                await JsonSerializer.SerializeAsync(brotli, data, JsonSerializerOptions.Web, call.RequestAborted);
            },
            "application/json; charset=utf-8"
        );
    }

    /// <summary>Rounds a number to five digits, because a chart can't show more. Null for NaN and infinity, which JSON doesn't support.</summary>
    public static double? Round(double? value) =>
        value is { } number && double.IsFinite(number) ? double.Parse(number.ToString("G5")) : null;

    /// <summary>Rounds the finite metrics, and leaves out the others. Steps and counts stay exact.</summary>
    public static Dictionary<string, double> Round(IEnumerable<KeyValuePair<string, double>> metrics) =>
        metrics
            .Where(metric => double.IsFinite(metric.Value))
            .ToDictionary(
                metric => metric.Key,
                metric => IsCount(metric.Key) ? metric.Value : Round(metric.Value)!.Value
            );

    /// <summary>
    /// Reduces the points of a chart to evenly spaced ones and the last one, because a trial can have more reports than a chart has pixels.
    /// </summary>
    /// <param name="most">Maximum number of items to return, at least 2.</param>
    public static IReadOnlyList<T> Downsample<T>(IReadOnlyList<T> items, int most)
    {
        if (items.Count <= most)
        {
            return items;
        }

        // Reserve one place for the last item, which is always returned.
        var last = items.Count - 1;
        var places = most - 1;
        var every = (last + places - 1) / places;
        return [.. items.Where((_, i) => i % every == 0 || i == last)];
    }

    private static bool IsCount(string metric) =>
        metric == MetricNames.SkippedUpdates || metric.StartsWith(MetricNames.MaxStepPrefix, StringComparison.Ordinal);
}
