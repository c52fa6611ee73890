using System.Buffers.Binary;
using System.IO.Compression;
using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Formats;

namespace DivCo.Children;

/// <summary>
/// The description in the bundle of a step or a metric, a ZIP archive that <c>divco._bundle.packing</c> writes. All other entries are the user's code, which only a child
/// process may read.
/// </summary>
/// <param name="Name">The name that the user knows, such as <c>train.py:main</c>.</param>
/// <param name="Identity">A digest of the code and the variables in it, without places. That of a metric covers its weights and libraries.</param>
public sealed record CodeBundle(int Version, string Name, string Identity)
{
    private const int CurrentVersion = 1;
    private const int MaxDescriptionBytes = 1 << 20;
    private const int MaxDirectoryBytes = 8 << 20;
    private const int HeaderBytes = 30;
    private const int EndBytes = 22;

    private static readonly JsonSerializerOptions _json = new(UntrustedJson.Stored)
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        Converters = { new JsonStringEnumConverter(JsonNamingPolicy.SnakeCaseLower, allowIntegerValues: false) },
    };

    /// <summary>The sources and the variables in the bundle.</summary>
    public IReadOnlyList<Observation> Observations { get; init; } = [];

    /// <summary>The names of the arguments that a step's class or function declares.</summary>
    public IReadOnlyList<string> Arguments { get; init; } = [];

    /// <summary>Returns true if a file begins like a bundle.</summary>
    /// <exception cref="IOException">The file can't be read.</exception>
    private static bool IsBundle(string path)
    {
        var name = "bundle.json"u8;
        using var file = File.OpenRead(path);
        Span<byte> start = stackalloc byte[HeaderBytes + name.Length];
        return file.ReadAtLeast(start, start.Length, throwOnEndOfStream: false) == start.Length
            && start.StartsWith("PK\x03\x04"u8)
            && start.EndsWith(name);
    }

    /// <summary>Checks the form of a bundle, and returns its description.</summary>
    /// <exception cref="InvalidDataException">The file is no bundle, or it's damaged. The message doesn't name the file.</exception>
    /// <exception cref="IOException">The file can't be read.</exception>
    public static CodeBundle Read(string path)
    {
        if (!IsBundle(path))
        {
            throw new InvalidDataException("it isn't code that divco has packed");
        }

        using var file = File.OpenRead(path);
        CheckDirectorySize(file);
        using var zip = new ZipArchive(file);
        if (zip.GetEntry("bundle.json") is not { } entry || zip.GetEntry("contents.json") is null)
        {
            throw new InvalidDataException("it lacks bundle.json or contents.json");
        }

        using var content = entry.Open();
        var json = new byte[MaxDescriptionBytes + 1];
        var length = content.ReadAtLeast(json, json.Length, throwOnEndOfStream: false);
        if (length > MaxDescriptionBytes)
        {
            throw new InvalidDataException($"its description has more than {MaxDescriptionBytes} bytes");
        }

        var bundle = ParseDescription(json.AsSpan(0, length));
        return bundle.FindError() is { } error ? throw new InvalidDataException(error) : bundle;
    }

    /// <summary>Damage would break the archive or the JSON. So if only the fields differ, another version wrote them.</summary>
    private static CodeBundle ParseDescription(ReadOnlySpan<byte> json)
    {
        UntrustedJson.Parse<JsonElement>(json, _json);
        try
        {
            return UntrustedJson.Parse<CodeBundle>(json, _json);
        }
        catch (InvalidDataException e)
        {
            throw new InvalidDataException(
                $"another version of divco has packed it ({e.Message}); use that version, or get the weights with divco export",
                e
            );
        }
    }

    /// <summary>ZipArchive keeps an object for each entry, so a large directory could use up the server's memory.</summary>
    private static void CheckDirectorySize(FileStream file)
    {
        Span<byte> end = stackalloc byte[EndBytes];
        file.Position = file.Length - EndBytes;
        file.ReadExactly(end);
        var disks = BinaryPrimitives.ReadUInt32LittleEndian(end[4..]);
        var entries = BinaryPrimitives.ReadUInt16LittleEndian(end[10..]);
        var size = BinaryPrimitives.ReadUInt32LittleEndian(end[12..]);
        var offset = BinaryPrimitives.ReadUInt32LittleEndian(end[16..]);

        // The largest value of a field would make the reader look for another directory.
        var isPlain = disks == 0 && entries < ushort.MaxValue && size < uint.MaxValue && offset < uint.MaxValue;
        if (!end.StartsWith("PK\x05\x06"u8) || !isPlain || file.Length - offset > MaxDirectoryBytes)
        {
            throw new InvalidDataException("its ZIP directory is missing or too large");
        }
    }

    private string? FindError()
    {
        if (Version != CurrentVersion)
        {
            return $"it has format {Version}, but this release reads {CurrentVersion}; pack it with the same release";
        }

        return Observations.All(one => one.IsValid()) ? null : "one of its observations is impossible";
    }
}
