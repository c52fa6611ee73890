using System.IO.Compression;
using System.Text;

namespace DivCo.Cli.Tests;

/// <summary>Bundles that have the right form, but no code.</summary>
internal static class StepBundles
{
    public const string Description = """
        {"version": 1, "name": "train.py:Step", "identity": "any",
         "observations": [{"kind": "source", "name": "train.py", "value": "1"}]}
        """;

    /// <summary>Creates a bundle that no other test has.</summary>
    public static byte[] CreateUnique() =>
        Create(Encoding.UTF8.GetBytes(Description.Replace("any", $"{Guid.NewGuid()}", StringComparison.Ordinal)));

    public static byte[] Create(byte[]? description = null)
    {
        var bytes = new MemoryStream();
        using (var zip = new ZipArchive(bytes, ZipArchiveMode.Create))
        {
            Add(zip, "bundle.json", description ?? Encoding.UTF8.GetBytes(Description));
            Add(zip, "contents.json", "{}"u8);
        }

        return bytes.ToArray();
    }

    private static void Add(ZipArchive zip, string name, ReadOnlySpan<byte> content)
    {
        var entry = zip.CreateEntry(name, CompressionLevel.NoCompression);
        entry.LastWriteTime = new DateTimeOffset(2000, 1, 1, 0, 0, 0, TimeSpan.Zero);
        using var stream = entry.Open();
        stream.Write(content);
    }
}
