using DivCo.Images.Packs;

namespace DivCo.Images.Folders;

/// <summary>
/// Reader for folders with a user's own images. <see cref="FolderLayout"/> decides which files are images and how they are grouped.
/// </summary>
public static class ImageFolder
{
    public const string DatasetName = "image-folder";

    /// <summary>Returns true if <c>dataset.path</c> can name this path: it's a folder or an upload.</summary>
    public static bool Exists(string path) =>
        Directory.Exists(path) || (Path.GetExtension(path) == UploadedImages.Ending && File.Exists(path));

    /// <summary>Finds the training or test images: the files of a folder, or an upload.</summary>
    /// <exception cref="DatasetException">The folder can't be used. The message says why and what to do.</exception>
    internal static IImageSource Find(DatasetRequest request)
    {
        var root = RootOf(request);
        if (root.EndsWith(UploadedImages.Ending, StringComparison.Ordinal) && File.Exists(root))
        {
            return UploadedImages.Find(root, request);
        }

        return new FolderSource(FolderTree.Open(root), request);
    }

    /// <summary>Returns the shape of a condition, [classes] or [C, H, W], without reading the images.</summary>
    /// <inheritdoc cref="Find"/>
    public static long[] GetConditionShape(DatasetRequest request)
    {
        var labels = request.Kind == DatasetKind.ImagePairs ? null : Find(request).Description;
        return labels is null ? request.ImageSize.Shape(request.InputChannels) : [labels.Names.Count];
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
                $"dataset.path is {request.Path}, relative to DIVCO_DATA, but DIVCO_DATA is not set on this server; set it with --datasets, or let divco submit send the images: it does if they are next to the sweep file, or if the path is absolute."
            );
        }

        var root = Path.TrimEndingDirectorySeparator(
            Path.GetFullPath(Path.Combine(request.DataRoot ?? "", request.Path))
        );
        return Exists(root)
            ? root
            : throw new DatasetException(
                $"dataset.path: there is no folder {root} on {Environment.MachineName}; every server needs the folder, unless divco submit sends it: it does if the folder is next to the sweep file, or if the path is absolute."
            );
    }
}
