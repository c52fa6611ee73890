using System.Text;
using System.Text.Json;
using DivCo.Formats;

namespace DivCo.Images.Packs;

/// <summary>The link from a source to its pack. Its file has the SHA-256 of the JSON, and then the JSON.</summary>
/// <param name="Pack">SHA-256 of the pack's index, which is also the pack's name.</param>
internal sealed record CacheEntry(string Title, string Fingerprint, string Pack, SourceFacts Facts)
{
    private static readonly JsonSerializerOptions _json = new() { TypeInfoResolver = UntrustedJson.WithoutNulls };

    /// <summary>Reads an entry. Null if it's missing or damaged.</summary>
    public static CacheEntry? Read(string path)
    {
        CacheEntry? entry = null;
        CacheFolder.Try(() =>
        {
            if (File.ReadAllLines(path) is [var sha256, var json] && sha256 == $"{Digest.Of(json)}")
            {
                entry = UntrustedJson.Parse<CacheEntry>(Encoding.UTF8.GetBytes(json), _json);
            }
        });

        // Machines may share the cache, and the pack's name becomes part of a path.
        return entry is not null && UploadName.IsHash(entry.Pack) ? entry : null;
    }

    public void Write(string path)
    {
        var json = JsonSerializer.Serialize(this);
        File.WriteAllLines(path, [$"{Digest.Of(json)}", json]);
    }
}
