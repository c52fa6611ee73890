using System.Security.Cryptography;
using System.Text;

namespace DivCo.Training.Data.Folders;

/// <summary>
/// Reader for folders with a user's own images. <see cref="FolderLayout"/> decides which files are images and how they are grouped.
/// </summary>
internal static class ImageFolder
{
    public const string DatasetName = "image-folder";

    /// <summary>Opens the training or test images of a folder.</summary>
    /// <exception cref="DatasetException">The folder can't be used. The message says why and what to do.</exception>
    public static Dataset Open(DatasetRequest request)
    {
        var root = new FolderTree(RootOf(request));
        var layout = FolderLayout.Read(root, request);
        var form = FormOf(root, layout, request);
        var (groups, skipped) = ImageScan.Open(root.Path, layout.Parts, form);
        return Create(root, layout, form, groups, skipped, request);
    }

    /// <summary>Reads a folder in the same way as for training, and reports its content and the skipped files.</summary>
    /// <inheritdoc cref="Open(DatasetRequest)"/>
    public static (Dataset Images, FolderReport Report) Inspect(DatasetRequest request)
    {
        var root = new FolderTree(RootOf(request));
        var layout = FolderLayout.Read(root, request);
        var form = FormOf(root, layout, request);
        var (groups, skipped) = ImageScan.Open(root.Path, layout.Parts, form, keep: false);
        var report = FolderReport.Create(layout, groups, skipped, form);
        if (request.Split == Split.Train)
        {
            var test = TestOf(root, request);
            report = report with
            {
                HeldBack = test?.Files.Count() ?? 0,
                LeftOut = IgnoredFiles.Find(root, test is null ? [layout] : [layout, test]),
            };
        }

        return (Create(root, layout, form, groups, skipped, request), report);
    }

    /// <summary>Returns the shape of a condition, [classes] or [C, H, W], without reading the images.</summary>
    /// <inheritdoc cref="Open(DatasetRequest)"/>
    public static long[] ConditionShape(DatasetRequest request) =>
        request.Kind == DatasetKind.ImagePairs
            ? [request.Channels, request.ImageSize, request.ImageSize]
            : [FolderLayout.Read(new FolderTree(RootOf(request)), request).Parts.Count];

    /// <summary>
    /// Returns a hash that changes if a file of the data set is added, removed or changed. It's computed from the files' names and
    /// versions, without reading the files.
    /// </summary>
    /// <exception cref="DatasetException">The folder is missing or has no images.</exception>
    public static string Fingerprint(DatasetRequest request)
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        var tree = new FolderTree(RootOf(request));
        var files = FolderLayout.Read(tree, request).Files;
        if (request.Split == Split.Test)
        {
            // The classes and the cropping of test images depend on the training images, so include those too.
            files = files.Concat(FolderLayout.Read(tree, request with { Split = Split.Train }).Files);
        }

        foreach (var path in files.SelectMany(file => file.Paths))
        {
            hash.AppendData(Encoding.UTF8.GetBytes($"{path}\0{FileVersion.Of(path)}\n"));
        }

        return Convert.ToHexStringLower(hash.GetHashAndReset());
    }

    /// <summary>
    /// Returns the SHA-256 over the names and contents of the images, in order. The location of the folder has no effect.
    /// </summary>
    public static string HashOf(string kind, IEnumerable<ScannedImage> files)
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        hash.AppendData(Encoding.UTF8.GetBytes($"{DatasetName} {kind}\n"));
        foreach (var file in files)
        {
            hash.AppendData(Encoding.UTF8.GetBytes($"{file.Sha256}  {file.Name}\n"));
        }

        return Convert.ToHexStringLower(hash.GetHashAndReset());
    }

    private static Dataset Create(
        FolderTree root,
        FolderLayout layout,
        ImageForm form,
        ImageGroup[] groups,
        ScannedImage[] skipped,
        DatasetRequest request
    )
    {
        switch (request.Kind)
        {
            case DatasetKind.ImagePairs:
                return new AlignedPairs(groups[0], form, request.IsReversed, skipped);
            case DatasetKind.ImageDomains:
                return new DomainFolders(groups, form, skipped);
            default:
                var training =
                    request.Split == Split.Train
                        ? layout
                        : FolderLayout.Read(root, request with { Split = Split.Train });
                var names = training.Parts.Select(part => part.Name).ToList();
                return new ClassFolders(names, layout.Parts.Select(part => part.Name), groups, form, skipped);
        }
    }

    private static FolderLayout? TestOf(FolderTree root, DatasetRequest request)
    {
        try
        {
            return FolderLayout.Read(root, request with { Split = Split.Test });
        }
        catch (DatasetException)
        {
            return null;
        }
    }

    private static string RootOf(DatasetRequest request)
    {
        if (string.IsNullOrWhiteSpace(request.Path))
        {
            throw new DatasetException(
                $"dataset.path is missing; set it to the folder of the images: absolute, relative to the sweep file, or relative to DIVCO_DATA."
            );
        }

        if (!Path.IsPathRooted(request.Path) && string.IsNullOrEmpty(request.DataRoot))
        {
            throw new DatasetException(
                $"dataset.path is {request.Path}, relative to DIVCO_DATA, but DIVCO_DATA is not set on this server; set it with --datasets, or use an absolute path (servers with access tokens don't accept absolute paths)."
            );
        }

        var root = Path.TrimEndingDirectorySeparator(
            Path.GetFullPath(Path.Combine(request.DataRoot ?? "", request.Path))
        );
        return Directory.Exists(root)
            ? root
            : throw new DatasetException(
                $"dataset.path: there is no folder {root} on {Environment.MachineName}; every server needs the folder on its own machine."
            );
    }

    private static ImageForm FormOf(FolderTree root, FolderLayout layout, DatasetRequest request)
    {
        if (request.Channels is not (1 or 3))
        {
            throw new DatasetException($"model.channels is {request.Channels}; allowed: 1, 3.");
        }

        var loadSize = request.LoadSize ?? request.ImageSize;
        if (loadSize < request.ImageSize)
        {
            throw new DatasetException(
                $"dataset.load_size is {loadSize}, but images can't be smaller than model.image_size ({request.ImageSize}); set it to at least {request.ImageSize}."
            );
        }

        if (request.Split == Split.Test)
        {
            // Resize test images straight to the model's size. Cropping them as in training would cut off their borders.
            loadSize = request.ImageSize;
        }

        var isPairOfFiles = layout.Files.First().Target is not null;
        var isPairInOneFile = request.Kind == DatasetKind.ImagePairs && !isPairOfFiles;
        return new ImageForm(
            Parts: isPairInOneFile ? 2 : 1,
            request.Channels,
            loadSize,
            request.ImageSize,
            request.Flip,
            request.Crop ?? Differ(root, layout, request)
        )
        {
            Files = isPairOfFiles ? 2 : 1,
        };
    }

    /// <summary>
    /// Returns true if the training images differ in size. Test images are prepared like the training images, so their own sizes don't matter.
    /// </summary>
    private static bool Differ(FolderTree root, FolderLayout layout, DatasetRequest request)
    {
        try
        {
            var training =
                request.Split == Split.Train ? layout : FolderLayout.Read(root, request with { Split = Split.Train });
            return ImageScan.DifferInSize(training.Files);
        }
        catch (DatasetException) when (request.Split == Split.Test)
        {
            return ImageScan.DifferInSize(layout.Files);
        }
    }
}

/// <summary>Report that shows users which images were found in their folder.</summary>
/// <param name="Folders">Number of images in each folder, in the order of classes or domains.</param>
/// <param name="Sizes">Number of images for each width and height, the most frequent first.</param>
/// <param name="Grey">Number of grey images; all others are in colour.</param>
/// <param name="Crop">True if only the centre square of each image is used.</param>
/// <param name="Skipped">Images that can't be used, each with the reason.</param>
public sealed record FolderReport(
    IReadOnlyList<KeyValuePair<string, int>> Folders,
    IReadOnlyList<KeyValuePair<string, int>> Sizes,
    int Grey,
    bool Crop,
    IReadOnlyList<string> Skipped
)
{
    /// <summary>Number of usable images. A pair counts once.</summary>
    public int Count => Folders.Sum(folder => folder.Value);

    /// <summary>Names of the classes or domains, in the order of <see cref="Folders"/>.</summary>
    public IReadOnlyList<string> Names { get; init; } = [];

    /// <summary>Number of images with transparent pixels, which are blended with white.</summary>
    public int Transparent { get; init; }

    /// <summary>Number of animated images, of which only the first frame is used.</summary>
    public int Animated { get; init; }

    /// <summary>Number of images that are distorted, because they are resized to a square without cropping.</summary>
    public int Squeezed { get; init; }

    /// <summary>Number of files that should hold two images side by side, but are not wider than high.</summary>
    public int Narrow { get; init; }

    /// <summary>Number of test images.</summary>
    public int HeldBack { get; init; }

    /// <summary>Files and folders that aren't used, with the reasons. Empty in the report on test images.</summary>
    public IReadOnlyList<IgnoredFiles> LeftOut { get; init; } = [];

    /// <summary>Reads a user's folder of images as for training, and reports its content.</summary>
    /// <exception cref="DatasetException">The folder can't be used for training. The message says why and what to do.</exception>
    public static FolderReport Create(DatasetRequest request) => ImageFolder.Inspect(request).Report;

    /// <summary>Reads a user's folder of images as for training, and returns the images together with the report.</summary>
    /// <inheritdoc cref="Create(DatasetRequest)"/>
    public static (Dataset Images, FolderReport Report) Open(DatasetRequest request) => ImageFolder.Inspect(request);

    internal static FolderReport Create(
        FolderLayout layout,
        IReadOnlyList<ImageGroup> groups,
        IReadOnlyList<ScannedImage> skipped,
        ImageForm form
    )
    {
        var images = groups.SelectMany(group => group.Files).ToList();
        var sizes = images.CountBy(image => image.Size).OrderByDescending(size => size.Value).ThenBy(size => size.Key);
        return new FolderReport(
            [.. layout.Parts.Zip(groups, (part, group) => KeyValuePair.Create(part.Place, group.Count))],
            [.. sizes.Select(size => KeyValuePair.Create($"{size.Key.Width} x {size.Key.Height}", size.Value))],
            images.Count(image => image.Channels == 1),
            form.Crop,
            [.. skipped.Select(image => image.ToString())]
        )
        {
            Names = [.. layout.Parts.Select(part => part.Name)],
            Transparent = images.Count(image => image.IsTransparent),
            Animated = images.Count(image => image.IsAnimated),
            Squeezed = form.Crop ? 0 : images.Count(image => image.IsSqueezed(form.Parts)),
            Narrow = form.Parts == 1 ? 0 : images.Count(image => image.Size.Width <= image.Size.Height),
        };
    }
}
