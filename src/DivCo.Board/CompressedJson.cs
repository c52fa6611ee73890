using System.IO.Compression;
using System.Text.Json;
using DivCo.Formats;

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

    /// <summary>Rounds a fraction to the digits that a page may show. Null for NaN and infinity, which JSON doesn't support.</summary>
    public static double? Round(double? value, int digits = ValueDigits.Most) =>
        value switch
        {
            { } number when double.IsInteger(number) => number,
            { } number when double.IsFinite(number) => double.Parse(number.ToString($"G{digits}")),
            _ => null,
        };
}
