using System.Security.Cryptography;

namespace DivCo.Training.Data.Folders;

/// <summary>
/// Scanner for folders of images. It reads, hashes and decodes every file once, so that all problems are reported together before training. The
/// result doesn't depend on the number of threads.
/// </summary>
internal static class ImageScan
{
    /// <summary>Scans the images of a data set.</summary>
    /// <param name="root">The data set's folder. File names in the result are relative to this folder.</param>
    /// <param name="parts">The images of each class or domain.</param>
    /// <param name="keep">
    /// True to keep the resized images in memory, unless they need more than <see cref="ImageLimits.MaxBytesInMemory"/>. False to only check the
    /// files.
    /// </param>
    /// <returns>The usable images of each class or domain, in order, and all unusable images.</returns>
    /// <exception cref="DatasetException">
    /// Too many files are unusable, or a class or domain has no usable file. The message names some of the unusable files.
    /// </exception>
    public static (ImageGroup[] Groups, ScannedImage[] Skipped) Open(
        string root,
        IReadOnlyList<FolderPart> parts,
        ImageForm form,
        bool keep = true
    )
    {
        var all = parts.SelectMany(part => part.Files).ToList();
        keep &= all.Count * form.Bytes <= ImageLimits.MaxBytesInMemory;
        var images = new ScannedImage[all.Count];
        Parallel.For(0, all.Count, Threads, i => images[i] = ScannedImage.Scan(root, all[i], form, keep));
        var ends = parts.Select((_, i) => parts.Take(i + 1).Sum(part => part.Files.Count));
        var groups = parts
            .Zip(ends, (part, end) =>
                new ImageGroup(form, [.. images[(end - part.Files.Count)..end].Where(image => image.Fault is null)])
            )
            .ToArray();
        ScannedImage[] faulty = [.. images.Where(image => image.Fault is not null)];
        return
            faulty.Length <= Math.Max(1, all.Count / ImageLimits.FilesPerSkipped)
            && groups.All(group => group.Count > 0)
            ? (groups, faulty)
            : throw new DatasetException(
                $"dataset.path: {root}: {faulty.Length} of {all.Count} {(all.Count == 1 ? "file" : "files")} cannot be used (repair, convert or remove them): {Named(faulty)}"
            );
    }

    /// <summary>
    /// Returns true if the images differ in size, ignoring files that aren't images. If inputs and targets are separate files, inputs are compared
    /// only with inputs, and targets only with targets.
    /// </summary>
    public static bool DifferInSize(IEnumerable<ImageFile> files)
    {
        var all = files.ToList();
        return Differ(all.ConvertAll(file => file.Path))
            || Differ([.. all.Select(file => file.Target).OfType<string>()]);
    }

    private static bool Differ(List<string> all)
    {
        var sizes = new (int Width, int Height)?[all.Count];
        Parallel.For(0, all.Count, Threads, i => sizes[i] = HasContent(all[i]) ? ImageDecoder.SizeOf(all[i]) : null);
        return sizes.Where(size => size is not null).Distinct().Skip(1).Any();
    }

    /// <exception cref="InvalidDataException">The file is empty, missing, not a regular file, or too large.</exception>
    public static byte[] ReadBytes(string path)
    {
        if (!HasContent(path))
        {
            throw new InvalidDataException(ExplainEmpty(path));
        }

        using var file = new FileStream(path, FileMode.Open, FileAccess.Read, FileShare.Read);
        if (file.Length is 0 or > ImageLimits.MaxFileBytes)
        {
            throw new InvalidDataException($"has {file.Length} bytes; 1 to {ImageLimits.MaxFileBytes} are allowed");
        }

        var bytes = new byte[file.Length];
        file.ReadExactly(bytes);
        return bytes;
    }

    private static string ExplainEmpty(string path)
    {
        if (path.Contains('\uFFFD'))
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
    public static bool HasContent(string path) =>
        File.Exists(path)
        && (File.ResolveLinkTarget(path, returnFinalTarget: true) ?? new FileInfo(path))
            is FileInfo { Exists: true, Length: > 0 };

    public static string HashOf(byte[] bytes) => Convert.ToHexStringLower(SHA256.HashData(bytes));

    private static ParallelOptions Threads => new() { MaxDegreeOfParallelism = Environment.ProcessorCount };

    private static string Named(ScannedImage[] faulty)
    {
        if (faulty.Length > ImageLimits.NamedFiles && faulty.DistinctBy(image => image.Fault).Count() == 1)
        {
            return $"each {faulty[0].Fault}";
        }

        var more = faulty.Length - ImageLimits.NamedFiles;
        return string.Join(
                ", ",
                faulty.OrderBy(image => image.Name, StringComparer.Ordinal).Take(ImageLimits.NamedFiles)
            ) + (more > 0 ? $" and {more} more" : "");
    }
}

/// <summary>Result of scanning an image: one file, or the two files of a pair.</summary>
/// <param name="Name">Path relative to the data set's folder, such as <c>train/cat/1.png</c>.</param>
/// <param name="Sha256">SHA-256 of the file. For a pair in two files, the hash of the input, followed by that of the target.</param>
/// <param name="Size">Width and height, after the image was turned upright.</param>
/// <param name="Channels">Number of channels in the file.</param>
/// <param name="IsTransparent">True if the image has transparent pixels, which became white.</param>
/// <param name="Levels">Resized image: [parts, channels, load size, load size]. Null if it isn't kept in memory.</param>
/// <param name="Fault">Reason why the image can't be used. Null if it can.</param>
internal sealed record ScannedImage(
    ImageFile File,
    string Name,
    string Sha256,
    (int Width, int Height) Size,
    int Channels,
    bool IsTransparent,
    byte[]? Levels,
    string? Fault
)
{
    /// <summary>True if the file has several frames, of which only the first is used.</summary>
    public bool IsAnimated { get; init; }

    /// <summary>Width and height of a pair's second file. Null for a single file.</summary>
    public (int Width, int Height)? TargetSize { get; init; }

    /// <summary>Reads, hashes and decodes a file, or both files of a pair.</summary>
    public static ScannedImage Scan(string root, ImageFile file, ImageForm form, bool keep)
    {
        var input = Read(root, file.Path, form, keep);
        if (file.Target is null || input.Fault is not null)
        {
            return input with { File = file };
        }

        var target = Read(root, file.Target, form, keep);
        return target.Fault is null
            ? input with
            {
                File = file,
                Name = $"{input.Name}  {target.Name}",
                Sha256 = input.Sha256 + target.Sha256,
                Channels = Math.Max(input.Channels, target.Channels),
                IsTransparent = input.IsTransparent || target.IsTransparent,
                Levels = keep ? [.. input.Levels!, .. target.Levels!] : null,
                IsAnimated = input.IsAnimated || target.IsAnimated,
                TargetSize = target.Size,
            }
            : target;
    }

    private static ScannedImage Read(string root, string path, ImageForm form, bool keep)
    {
        var name = Path.GetRelativePath(root, path);
        try
        {
            if (FileKinds.IsUnsupportedFormat(path))
            {
                throw new InvalidDataException("is not PNG, JPEG or WebP");
            }

            var bytes = ImageScan.ReadBytes(path);
            var pixels = ImageDecoder.Decode(bytes);
            form.CheckParts(pixels);
            return new ScannedImage(
                new ImageFile(path),
                name,
                ImageScan.HashOf(bytes),
                (pixels.Width, pixels.Height),
                pixels.Channels,
                pixels.OnWhite,
                keep ? form.Resize(pixels) : null,
                Fault: null
            )
            {
                IsAnimated = pixels.IsAnimated,
            };
        }
        catch (Exception e) when (e is InvalidDataException or IOException or UnauthorizedAccessException)
        {
            return new ScannedImage(new ImageFile(path), name, "", default, 0, false, null, e.Message);
        }
    }

    /// <summary>Returns true if resizing the image to a square changes its proportions. A file with both images of a pair becomes two squares.</summary>
    public bool IsSqueezed(int parts) =>
        Size.Width != parts * Size.Height || (TargetSize is { } target && target.Width != target.Height);

    public override string ToString() => $"{Name} {Fault}";
}
