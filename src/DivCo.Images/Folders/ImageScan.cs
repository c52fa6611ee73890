using System.Buffers;
using System.IO.Hashing;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using DivCo.Formats;
using DivCo.Images.Packs;
using DivCo.Sweeps.Settings;

namespace DivCo.Images.Folders;

/// <summary>Reading, hashing and decoding of image files.</summary>
internal static class ImageScan
{
    /// <summary>Processes files on all cores, reports the progress, and returns the results in order.</summary>
    /// <param name="activity">Start of the progress report, such as "reading images".</param>
    /// <param name="perCore">Number of files for each core between two reports. Their results are in memory at the same time.</param>
    public static IEnumerable<T> InParallel<T>(string activity, int count, int perCore, Func<int, T> process)
    {
        var threads = new ParallelOptions { MaxDegreeOfParallelism = Environment.ProcessorCount };
        var results = new T[Math.Min(count, perCore * Environment.ProcessorCount)];

        // Round the number, because 'divco watch' prints a line for each new text.
        var unit = (int)Math.Pow(10, Math.Max(0, $"{count}".Length - 3));
        for (var first = 0; first < count; first += results.Length)
        {
            ReadingScope.Report($"{activity}: {first / unit * unit:N0} of {count:N0}");
            var length = Math.Min(results.Length, count - first);
            Parallel.For(0, length, threads, i => results[i] = process(first + i));
            foreach (var result in results.Take(length))
            {
                yield return result;
            }
        }
    }

    /// <summary>Reads, hashes, decodes and resizes a file, or both files of a pair.</summary>
    /// <param name="findKnown">Returns the result for files with these hashes, so that they needn't be decoded. It may return null.</param>
    public static ScanResult Read(ImageFile file, ImageForm form, Func<Digest, Digest, ScanResult?>? findKnown = null)
    {
        var failing = file.Path;
        try
        {
            var bytes = ReadBytes(file.Path, form.Reader);
            failing = file.Target ?? file.Path;
            var targetBytes = file.Target is null ? null : ReadBytes(file.Target, form.Reader);
            var sha256 = Digest.Of(bytes);
            var targetSha256 = targetBytes is null ? default : Digest.Of(targetBytes);
            if (findKnown?.Invoke(sha256, targetSha256) is { } known)
            {
                return known;
            }

            var target = targetBytes is null ? null : ImageDecoder.Decode(targetBytes, form.Formats[1], form.Reader);
            failing = file.Path;
            var input = ImageDecoder.Decode(bytes, form.Formats[0], form.Reader, ArrayPool<byte>.Shared);
            failing = file.Target ?? file.Path;
            var second = target is null ? null : form.Prepare(target, part: 1);
            failing = file.Path;
            var first = form.Prepare(input, part: 0);
            if (form.IsSideBySide)
            {
                var areAlike = form.Formats.All(format => format.IsPhoto);
                second = form.Prepare(
                    areAlike ? input : ImageDecoder.Decode(bytes, form.Formats[1], form.Reader),
                    part: 1
                );
            }

            var size = first.Size;
            byte[] levels =
                second is null || second.Size == size
                    ? [.. first.Levels.AsSpan(), .. (second?.Levels ?? ArraySegment<byte>.Empty).AsSpan()]
                    : throw new InvalidDataException(
                        $"has {first.Width} x {first.Height} pixels, but its partner has {second.Width} x {second.Height}; dataset.crop: random needs equal sizes"
                    );
            if (form.Formats[0].IsPhoto)
            {
                ArrayPool<byte>.Shared.Return(input.Levels.Array!);
            }

            var image = new ScannedImage(sha256, targetSha256, PackRow.For(levels, size), form.Crop)
            {
                Size = input.Size,
                TargetSize = target?.Size ?? default,
                IsTransparent = input.OnWhite || target?.OnWhite == true,
                IsAnimated = input.IsAnimated || target?.IsAnimated == true,
                IsConverted = IsConverted(input, form.Formats[0]) || IsConverted(target ?? input, form.Formats[^1]),
            };
            return new ScanResult(image, levels);
        }
        catch (Exception e) when (e is InvalidDataException or IOException or UnauthorizedAccessException)
        {
            return new ScanResult(default, [], new SkippedFile(0, failing, e.Message));
        }
    }

    /// <exception cref="InvalidDataException">The file is empty, missing, not a regular file, too large, or named like another format.</exception>
    public static byte[] ReadBytes(string path, ImageReader? reader = null)
    {
        var limit = (reader ?? ImageReader.Latest).MaxFileBytes;
        if (FileKinds.IsUnsupportedFormat(path))
        {
            throw new InvalidDataException($"is not PNG, JPEG or WebP; convert it, {FileKinds.OrDataset}");
        }

        if (!HasContent(path))
        {
            throw new InvalidDataException(ExplainEmpty(path));
        }

        using var file = new FileStream(path, FileMode.Open, FileAccess.Read, FileShare.Read);
        if (file.Length == 0 || file.Length > limit)
        {
            throw new InvalidDataException($"has {file.Length} bytes; 1 to {limit} are allowed");
        }

        var bytes = new byte[file.Length];
        file.ReadExactly(bytes);
        return bytes;
    }

    /// <summary>Reads the size of an image from its header. 0 x 0 if there is no such image.</summary>
    public static ImageSize ReadSize(string? path, ImageReader reader) =>
        path is not null && HasContent(path) && ImageDecoder.SizeOf(path, reader) is var (width, height)
            ? new ImageSize(height, width)
            : default;

    private static bool IsConverted(Pixels image, PixelFormat format) =>
        format.Labels is null && image.Channels != format.Channels;

    private static string ExplainEmpty(string path)
    {
        if (FileKinds.HasBrokenName(path))
        {
            return "has a name that isn't UTF-8; rename it, for example with convmv";
        }

        if (File.ResolveLinkTarget(path, returnFinalTarget: true) is not { Exists: false, FullName: var target })
        {
            return "has 0 bytes, or is not a regular file";
        }

        var isInAnnex = target.Contains("/annex/objects/", StringComparison.Ordinal);
        return isInAnnex
            ? "is in git-annex, but not on this machine: run 'git annex get' in its repository"
            : $"is a link to {target}, which is missing";
    }

    /// <summary>
    /// Returns true if the path is a file with content. Pipes, sockets and devices have no length, and opening one could block forever.
    /// </summary>
    public static bool HasContent(string path) => FileVersion.Of(path) is { IsFile: true, Length: > 0 };
}

/// <param name="Levels">The sample as its pack stores it.</param>
/// <param name="Fault">The file that can't be used, with its whole path. Null if the sample can be used.</param>
internal sealed record ScanResult(ScannedImage Image, byte[] Levels, SkippedFile? Fault = null);

/// <summary>The facts about one file, or the two files of a pair. The journal stores its bytes, so it must have no references.</summary>
/// <param name="Sha256">SHA-256 of the file.</param>
/// <param name="TargetSha256">SHA-256 of a pair's second file. All zeros if there is none.</param>
/// <param name="Row">The row of the resized sample in its pack.</param>
/// <param name="Crop">True if the sample was made from the centre of the image.</param>
internal readonly record struct ScannedImage(Digest Sha256, Digest TargetSha256, PackRow Row, bool Crop)
{
    /// <summary>Hash of the paths and versions of the files, from before they were read.</summary>
    public UInt128 Stamp { get; init; }

    /// <summary>Size of the file's image, after it was turned upright.</summary>
    public ImageSize Size { get; init; }

    /// <summary>Size of a pair's second file. 0 x 0 if there is none.</summary>
    public ImageSize TargetSize { get; init; }

    /// <summary>True if an image was converted between grey and colour.</summary>
    public bool IsConverted { get; init; }

    /// <summary>True if the image has transparent pixels, which became white.</summary>
    public bool IsTransparent { get; init; }

    /// <summary>True if the file has several frames, of which only the first is used.</summary>
    public bool IsAnimated { get; init; }
}

/// <summary>
/// The images that were read for a source's last pack or for an interrupted one, so that they needn't be decoded again. The file has a
/// <see cref="ScannedImage"/> and its CRC-32 for each. Damaged records are ignored, and a later record replaces an earlier one.
/// </summary>
internal sealed class ScanJournal : IDisposable
{
    private readonly byte[] _record = new byte[Unsafe.SizeOf<ScannedImage>() + sizeof(uint)];
    private readonly List<ScannedImage> _earlier = [];
    private readonly Dictionary<UInt128, int> _byStamp = [];
    private readonly Dictionary<(Digest, Digest), int> _byContent = [];
    private readonly PackWriter _writer;
    private FileStream? _file;

    public ScanJournal(PackWriter writer)
    {
        _writer = writer;
        writer.Try(() =>
        {
            _file = new FileStream(writer.Files.Journal, FileMode.OpenOrCreate, FileAccess.ReadWrite);
            for (var left = _file.Length / _record.Length; left > 0; left--)
            {
                _file.ReadExactly(_record);
                if (Crc32.HashToUInt32(_record.AsSpan(..^4)) == BitConverter.ToUInt32(_record.AsSpan(^4)))
                {
                    var image = MemoryMarshal.Read<ScannedImage>(_record);
                    _byStamp[image.Stamp] = _byContent[(image.Sha256, image.TargetSha256)] = _earlier.Count;
                    _earlier.Add(image);
                }
            }
        });
    }

    public ScannedImage? Find(UInt128 stamp) => _byStamp.TryGetValue(stamp, out var at) ? _earlier[at] : null;

    public ScannedImage? Find(Digest sha256, Digest targetSha256) =>
        _byContent.TryGetValue((sha256, targetSha256), out var at) ? _earlier[at] : null;

    public void Append(ScannedImage image)
    {
        MemoryMarshal.Write(_record, image);
        Crc32.Hash(_record.AsSpan(..^4), _record.AsSpan(^4));
        _writer.Try(() => _file!.Write(_record));
    }

    /// <summary>Removes the earlier records, after all images of the new pack were appended.</summary>
    public void KeepOnly(List<ScannedImage> images)
    {
        if (_earlier.Count > 0)
        {
            _writer.Try(() => _file!.SetLength(0));
            images.ForEach(Append);
        }
    }

    public void Dispose() => CacheFolder.Try(() => _file?.Dispose());
}
