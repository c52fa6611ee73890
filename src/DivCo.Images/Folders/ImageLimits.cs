namespace DivCo.Images.Folders;

/// <summary>Limits for folders of images. The files aren't trusted, and a small file can decode to a huge image.</summary>
/// <remarks><c>ImageReader</c> has those of a single file.</remarks>
internal static class ImageLimits
{
    /// <summary>Most images or pairs in one split of a data set. The rows of their pack still have less than 2 GiB.</summary>
    public const int MaxImages = 30_000_000;

    public const int MaxSampleBytes = 1 << 30;

    /// <summary>
    /// Unusable files are skipped if they are at most one in this many files. If there are more, the user has probably chosen the wrong folder, and
    /// gets an error.
    /// </summary>
    public const int FilesPerSkipped = 10;

    /// <summary>Maximum number of files that an error message names.</summary>
    public const int NamedFiles = 5;
}
