using System.IO.Compression;
using System.Security.Cryptography;

namespace DivCo.Board.Pages;

/// <summary>
/// The scripts, styles and icon of the pages. They are embedded in the assembly. Their addresses contain a hash of all files, so browsers can cache them
/// forever, and never mix files of two releases.
/// </summary>
internal static class PageFiles
{
    private static readonly Dictionary<string, (string Type, byte[] Plain, byte[] Packed)> _files = Read();
    private static readonly string _hash = Convert.ToHexStringLower(
        SHA256.HashData([
            .. _files
                .OrderBy(file => file.Key, StringComparer.Ordinal)
                .SelectMany(file => SHA256.HashData(file.Value.Plain)),
        ])
    )[..12];

    /// <summary>The scripts of a sweep's page, which the other pages mostly share. The browser loads them while it waits for a page.</summary>
    public static IEnumerable<string> Preloaded =>
        _files
            .Keys.Where(name => name.EndsWith(".js", StringComparison.Ordinal))
            .Except(["theme.js", "login.js", "page.js", "compare.js", "trial.js", "rows.js"]);

    public static string AddressOf(string name) => $"files/{_hash}/{name}";

    public static async Task<IResult> Send(HttpContext call, string name)
    {
        if (!_files.TryGetValue(name, out var file))
        {
            return Results.NotFound();
        }

        var isPacked = call.Request.Headers.AcceptEncoding.ToString().Contains("br", StringComparison.Ordinal);
        call.Response.ContentType = file.Type;
        call.Response.Headers.CacheControl = "public, max-age=31536000, immutable";
        call.Response.Headers.Vary = "Accept-Encoding";
        call.Response.Headers.ContentEncoding = isPacked ? "br" : default;
        await call.Response.Body.WriteAsync(isPacked ? file.Packed : file.Plain, call.RequestAborted);
        return Results.Empty;
    }

    private static Dictionary<string, (string, byte[], byte[])> Read()
    {
        var assembly = typeof(PageFiles).Assembly;
        return assembly
            .GetManifestResourceNames()
            .ToDictionary(
                name => name,
                name =>
                {
                    using var resource = assembly.GetManifestResourceStream(name)!;
                    var plain = new byte[resource.Length];
                    resource.ReadExactly(plain);
                    using var packed = new MemoryStream();
                    using (var brotli = new BrotliStream(packed, CompressionLevel.SmallestSize))
                    {
                        brotli.Write(plain);
                    }

                    var type = Path.GetExtension(name) switch
                    {
                        ".js" => "text/javascript; charset=utf-8",
                        ".css" => "text/css; charset=utf-8",
                        _ => "image/svg+xml",
                    };
                    return (type, plain, packed.ToArray());
                }
            );
    }
}
