using System.Text;
using System.Text.Json;
using DivCo.Formats;
using DivCo.Images.Packs;

namespace DivCo.Images;

/// <summary>
/// The results of passed checks, in the <see cref="CacheFolder"/>. A key must describe everything that a result depends on, by its content. If the
/// cache is damaged or can't be written, checks just run again.
/// </summary>
public static class CheckCache
{
    private const int MaxBytes = 1 << 20;

    private static readonly JsonSerializerOptions _json = new()
    {
        TypeInfoResolver = UntrustedJson.WithoutNulls,
        RespectNullableAnnotations = true,
        RespectRequiredConstructorParameters = true,
    };

    /// <summary>Returns the result of a check. Null if the cache has no intact one.</summary>
    public static T? Read<T>(string key)
        where T : class
    {
        T? result = null;
        CacheFolder.Try(() =>
        {
            var file = new FileInfo(GetPath(key));
            if (
                file is { Exists: true, Length: > 0 and <= MaxBytes }
                && File.ReadAllLines(file.FullName) is [var sha256, var json]
                && sha256 == $"{Digest.Of(key + json)}"
            )
            {
                result = UntrustedJson.Parse<T>(Encoding.UTF8.GetBytes(json), _json);
            }
        });
        return result;
    }

    public static void Write<T>(string key, T result) =>
        CacheFolder.Try(() =>
        {
            var json = JsonSerializer.Serialize(result, _json);
            Directory.CreateDirectory(
                CacheFolder.Checks,
                UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute
            );
            File.WriteAllLines(GetPath(key), [$"{Digest.Of(key + json)}", json]);
        });

    private static string GetPath(string key) => Path.Combine(CacheFolder.Checks, $"{Digest.Of(key)}");
}
