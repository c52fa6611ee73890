using DivCo.Formats;

namespace DivCo.Images.Folders;

/// <summary>Advice for a folder that has data in other formats instead of images.</summary>
internal static class OtherFormats
{
    private const string ForStep =
        "give a torch Dataset that reads them to divco.run with your own loop (docs/loops.md)";

    /// <summary>Returns the refusal of a folder, for the format that most of its files have. Null if it has no files of a known format.</summary>
    public static string? Advise(FolderTree folder)
    {
        var endings = folder
            .WithSubfolders()
            .SelectMany(one => one.Files)
            .CountBy(FileKinds.EndingOf)
            .Where(ending => FindAdvice(ending.Key) is not null)
            .ToList();
        if (endings.Count == 0)
        {
            return null;
        }

        var (most, count) = endings.MaxBy(one => one.Value);
        return $"{folder.Path} has no images, but {CountText.Format(count, $"{most} file")}, which divco doesn't read itself; {FindAdvice(most)}.";
    }

    private static string? FindAdvice(string ending) =>
        ending switch
        {
            ".wav" or ".flac" or ".mp3" or ".ogg" or ".opus" or ".m4a" => $"for audio, {ForStep}",
            ".mp4" or ".avi" or ".mkv" or ".mov" or ".webm" => $"for video, {ForStep}",
            ".npy" or ".npz" or ".pt" or ".h5" or ".hdf5" or ".mat" or ".nii" or ".nrrd" or ".mha" or ".dcm" =>
                $"for arrays and volumes, {ForStep}",
            ".tar" or ".tgz" or ".zip" or ".gz" or ".7z" or ".rar" =>
                $"if they are archives of images, unpack them; otherwise, {ForStep}",
            ".parquet" or ".arrow" or ".tfrecord" or ".mdb" =>
                $"open them in Python, for example with datasets.load_dataset, and {ForStep}",
            _ => null,
        };
}
