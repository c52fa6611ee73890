using DivCo.Formats;

namespace DivCo.Images.Folders;

/// <summary>Report that shows users which images were found in their folder.</summary>
/// <param name="Folders">Number of images in each folder, in the order of classes or domains.</param>
/// <param name="Sizes">Number of images for each width and height, the most frequent first.</param>
/// <param name="Converted">Number of images that are converted between grey and colour.</param>
/// <param name="Crop">True if only the centre of each image is used.</param>
/// <param name="Skipped">Images that can't be used, each with the reason.</param>
public sealed record FolderReport(
    IReadOnlyList<KeyValuePair<string, int>> Folders,
    IReadOnlyList<KeyValuePair<string, int>> Sizes,
    int Converted,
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

    /// <summary>Number of images that are distorted, because they are resized to other proportions without cropping.</summary>
    public int Squeezed { get; init; }

    /// <summary>Mean share of an image's area that is cut off before resizing.</summary>
    public double Unseen { get; init; }

    /// <summary>Number of images that are smaller than a patch, and are mirrored at their edges to fill it.</summary>
    public int Small { get; init; }

    /// <summary>The values of each image of a sample, the input first. Empty in the report on test images.</summary>
    public IReadOnlyList<ValueSurvey> Values { get; init; } = [];

    /// <summary>Number of files that should hold two images side by side, but are not wider than high.</summary>
    public int Narrow { get; init; }

    /// <summary>True if each file holds both images of a pair.</summary>
    public bool IsSideBySide { get; init; }

    /// <summary>Number of test images.</summary>
    public int HeldBack { get; init; }

    /// <summary>Names of the files that the training leaves out, because they are copies of test images.</summary>
    public IReadOnlyList<string> Copies { get; init; } = [];

    /// <summary>Files and folders that aren't used, with the reasons. Empty in the report on test images.</summary>
    public IReadOnlyList<IgnoredFiles> LeftOut { get; init; } = [];

    /// <summary>Reads a user's folder of images as for training, and reports its content.</summary>
    /// <exception cref="DatasetException">The folder can't be used for training. The message says why and what to do.</exception>
    public static FolderReport Create(DatasetRequest request) => Open(request).Report;

    /// <summary>Reads a user's folder of images as for training, and returns the images together with the report.</summary>
    /// <inheritdoc cref="Create(DatasetRequest)"/>
    public static (Dataset Images, FolderReport Report) Open(DatasetRequest request)
    {
        var source = ImageFolder.Find(request);
        var images = source.Open();
        var small = request.HasPatches ? images.Index.Rows.Count(row => !row.Size.Covers(request.ImageSize)) : 0;
        var report = images.Facts.Report! with { Small = small };
        if (request.Split == Split.Train && source is FolderSource folder)
        {
            report = folder.AddOtherFiles(report);
        }

        return (images.ToDataset(), report);
    }

    internal static KeyValuePair<string, int>[] CountSizes(IEnumerable<ImageSize> sizes) =>
        [
            .. from size in sizes.CountBy(size => size)
            orderby size.Value descending, size.Key.Width, size.Key.Height
            select KeyValuePair.Create($"{size.Key.Width} x {size.Key.Height}", size.Value),
        ];
}
