using System.IO.Compression;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Images.Packs;

namespace DivCo.Tasks.Data;

/// <summary>A built-in data set that is made from a few published files, whose hashes are known.</summary>
/// <param name="count">Number of samples.</param>
/// <param name="convert">Turns the contents of the files into the data set's identity, and the label and levels of each sample.</param>
internal sealed class PublishedSource(
    DatasetRequest request,
    PackDescription description,
    int count,
    IReadOnlyList<PublishedFile> files,
    Func<byte[][], (string Sha256, IEnumerable<(int Label, byte[] Levels)> Samples)> convert
) : CachedSource(request)
{
    public override PackDescription Description => description;

    public override string ReadFingerprint() =>
        string.Join('\n', files.Select(file => $"{file} {FileVersion.Of(file.Path)}"));

    public override string Title =>
        $"{Request.Name} in {Path.GetDirectoryName(files[0].Path)}, {Request.Split.ToString().ToLowerInvariant()}";

    public override long Bytes => count * description.BytesOf(Request.ImageSize);

    public override Func<int, byte[]> Reopen(SourceFacts facts, PackIndex index)
    {
        var samples = convert([.. files.Select(file => file.Read())]).Samples.ToArray();
        return number => samples[number].Levels;
    }

    protected override SourceFacts WriteTo(PackWriter writer)
    {
        var (sha256, samples) = convert([.. files.Select(file => file.Read())]);
        foreach (var (label, levels) in samples)
        {
            writer.Append(PackRow.For(levels, Request.ImageSize), label, levels);
        }

        return new SourceFacts(sha256, [.. files.Select(file => file.Path)]);
    }
}

/// <summary>A file of a published data set, plain or compressed with gzip.</summary>
/// <param name="Bytes">Length of the plain file.</param>
/// <param name="Sha256">Hash of the plain file.</param>
/// <param name="Fix">Advice for users, added to every error message.</param>
internal sealed record PublishedFile(string Path, int Bytes, string Sha256, string Fix)
{
    /// <summary>Returns the files with their paths in the first folder that has all of them.</summary>
    /// <param name="files">Files whose paths are only their names.</param>
    /// <exception cref="DatasetException">No folder has them.</exception>
    public static PublishedFile[] Find(string dataset, string[] folders, params PublishedFile[] files)
    {
        var problem =
            folders.Length == 0
                ? "DIVCO_DATA is not set"
                : $"looked for {string.Join(", ", files.Select(file => file.Path))} in {string.Join(" and ", folders)}";
        return folders
            .Select(folder => Array.ConvertAll(files, file => file.In(folder)))
            .FirstOrDefault(found => found.All(file => File.Exists(file.Path)))
            ?? throw new DatasetException($"{dataset} was not found: {problem}. {files[0].Fix}");
    }

    /// <exception cref="DatasetException">The file is unreadable or damaged. The message names the file.</exception>
    public byte[] Read()
    {
        var bytes = new byte[Bytes];
        try
        {
            using Stream raw = File.OpenRead(Path);
            using var plain = Path.EndsWith(".gz", StringComparison.Ordinal)
                ? new GZipStream(raw, CompressionMode.Decompress)
                : raw;
            var read = plain.ReadAtLeast(bytes, Bytes, throwOnEndOfStream: false);
            if (read < Bytes || plain.ReadByte() >= 0)
            {
                throw new InvalidDataException($"expected {Bytes} bytes, found {(read < Bytes ? read : "more")}.");
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or InvalidDataException)
        {
            throw new DatasetException($"{Path} cannot be read: {e.Message} {Fix}", e);
        }

        var found = $"{Digest.Of(bytes)}";
        return found == Sha256
            ? bytes
            : throw new DatasetException(
                $"{Path} is damaged: expected SHA-256 {Sha256}, found {found} (of the decompressed file). {Fix}"
            );
    }

    private PublishedFile In(string folder)
    {
        var plain = System.IO.Path.Combine(folder, Path);
        return this with { Path = File.Exists($"{plain}.gz") ? $"{plain}.gz" : plain };
    }
}
