using System.Buffers.Binary;
using System.IO.Compression;
using System.Text.Json;
using DivCo.Protocol;
using DivCo.Training.Settings;

namespace DivCo.Training.Data;

/// <summary>
/// The description in the bundle of a step or a metric, a ZIP archive that <c>divco._bundle.packing</c> writes. All other entries are the user's code, which only a child
/// process may read.
/// </summary>
/// <param name="Name">The name that the user knows, such as <c>train.py:Step</c>.</param>
/// <param name="Identity">A digest of the step's code, weights and data. It makes the bytes of different steps differ.</param>
/// <param name="Directions">The goal, minimize or maximize, of each metric that the step's attribute <c>goal</c> names.</param>
/// <param name="Metric">The metric of a sweep that names none. Null for the usual default.</param>
public sealed record CodeBundle(
    int Version,
    string Name,
    string Identity,
    IReadOnlyDictionary<string, string> Directions,
    string? Metric
)
{
    private const int CurrentVersion = 1;
    private const int MaxDescriptionBytes = 64 << 10;
    private const int MaxDirectoryBytes = 8 << 20;
    private const int HeaderBytes = 30;
    private const int EndBytes = 22;

    private static readonly JsonSerializerOptions _json = new(UntrustedJson.Strict)
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
    };

    /// <summary>A digest that steps share if they differ only in how they sample and measure. Null for a metric.</summary>
    public string? Training { get; init; }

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

        var bundle = UntrustedJson.Parse<CodeBundle>(json.AsSpan(0, length), _json);
        return bundle.FindError() is { } error ? throw new InvalidDataException(error) : bundle;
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

        if (Training is not null && !UploadName.IsHash(Training))
        {
            return "the digest of its training is no SHA-256";
        }

        var names = Directions.Keys.Append(Metric).OfType<string>();
        if (names.FirstOrDefault(name => !PythonStepFields.IsMetric(name)) is { } invalid)
        {
            return $"its goal '{Violation.Shorten(HiddenCharacters.Reveal(invalid))}' can't be the name of a metric";
        }

        return Directions.Values.All(goal => goal is SweepSpecRules.Minimize or SweepSpecRules.Maximize)
            ? null
            : "one of its goals is neither minimize nor maximize";
    }
}
