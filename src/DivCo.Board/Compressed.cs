using System.IO.Compression;

namespace DivCo.Board;

/// <summary>Sends pages and the data of charts. Compresses them if the browser supports that, because ten thousand trials take half a megabyte.</summary>
internal static class Compressed
{
    /// <param name="type">The media type of the text that <paramref name="write"/> writes, in UTF-8.</param>
    public static IResult Send(HttpContext call, string type, Func<Stream, Task> write)
    {
        var isAccepted = call.Request.Headers.AcceptEncoding.ToString().Contains("br", StringComparison.Ordinal);
        call.Response.Headers.ContentEncoding = isAccepted ? "br" : default;
        return Results.Stream(isAccepted ? Compress : write, $"{type}; charset=utf-8");

        async Task Compress(Stream body)
        {
            await using var brotli = new BrotliStream(body, CompressionLevel.Fastest);
            await write(brotli);
        }
    }
}
