using System.Security.Cryptography;
using System.Text;
using System.Text.Json;
using DivCo.Formats;
using DivCo.Images;

namespace DivCo.Workers;

/// <summary>The small JSON files in a sweep's folder <c>datasets</c>, see <see cref="DatasetRecord"/> and <see cref="DatasetPlaces"/>.</summary>
internal static class DatasetFile
{
    private const int MaxBytes = 1 << 24;

    private static readonly JsonSerializerOptions _json = new(JsonSerializerOptions.Strict)
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        WriteIndented = true,
        TypeInfoResolver = UntrustedJson.WithoutNulls,
    };

    /// <summary>Returns the path of the file with this key, which may be any text.</summary>
    public static string Locate(SweepFolder sweep, string key)
    {
        var hash = SHA256.HashData(Encoding.UTF8.GetBytes(key));
        return sweep.GetDatasetFile(Convert.ToHexStringLower(hash.AsSpan(0, 8)));
    }

    /// <summary>Reads a file. Null if it doesn't exist.</summary>
    /// <exception cref="DatasetException">The file can't be read.</exception>
    public static T? Read<T>(SweepFolder sweep, string path)
        where T : class
    {
        try
        {
            return new FileInfo(sweep.Resolve(path)) switch
            {
                { Exists: false } => null,
                { Length: > MaxBytes } => throw new IOException($"It has more than {MaxBytes} bytes."),
                _ => UntrustedJson.Parse<T>(File.ReadAllBytes(path), _json),
            };
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or InvalidDataException)
        {
            throw new DatasetException(
                $"cannot read {path}: {e.Message} This file describes the sweep's data; delete it if you know that the data is unchanged.",
                e
            );
        }
    }

    /// <summary>Writes a file completely or not at all.</summary>
    /// <exception cref="IOException">The file can't be written, or it exists and <paramref name="overwrite"/> is false.</exception>
    public static void Write<T>(SweepFolder sweep, string path, T content, bool overwrite, SweepClaim? claim)
    {
        sweep.Resolve(path);
        claim.Write(path, pinned =>
        {
            Directory.CreateDirectory(Path.GetDirectoryName(pinned)!);
            AtomicFile.Write(pinned, JsonSerializer.Serialize(content, _json) + "\n", overwrite: overwrite);
        });
    }
}
