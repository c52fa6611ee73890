using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Formats;
using DivCo.Images.Folders;

namespace DivCo.Images.Packs;

/// <summary>
/// The images of a folder on another machine: a JSON file that lists a pack for each way in which a sweep reads them. The packs lie beside it. They
/// keep the folder's identity, so trials treat them as the folder itself. No server can check that identity, so whatever is shared between sweeps
/// relies on <see cref="Dataset.PixelsSha256"/>.
/// </summary>
public static class UploadedImages
{
    public const string Ending = ".images",
        PackEnding = Pack.Ending;

    public const int MaxBytes = 64 << 20;

    /// <summary>The most bytes of file names in a list. A split with more is sent without them, so its rows have numbers.</summary>
    private const int MaxNameBytes = MaxBytes / 4;

    /// <summary>Returns a text that two machines get for a path only if they see the very same folder or file.</summary>
    public static string VersionOf(string path) => $"{FileVersion.Of(path)}";

    /// <summary>Prepares the training and test images of one folder.</summary>
    /// <returns>The list, and the paths of its packs by their hashes.</returns>
    /// <exception cref="DatasetException">The images can't be used, or the cache can't take their packs.</exception>
    public static (byte[] List, IReadOnlyDictionary<string, string> Packs) Prepare(IEnumerable<DatasetRequest> training)
    {
        SortedDictionary<string, Entry> entries = new(StringComparer.Ordinal);
        Dictionary<string, string> packs = [];
        HashSet<string> named = [];
        var room = MaxNameBytes;
        foreach (var request in training.SelectMany(one => new[] { one, one with { Split = Split.Test } }))
        {
            try
            {
                var images = ImageFolder.Find(request).Open();
                var facts = images.Facts;
                var (_, crop, format, inputFormat) = images.Preparation ?? new(LoadSize: 0, Crop: false);
                var entry = new Entry($"{images.Index.Sha256}", facts.Sha256, crop, facts.Report!.Skipped);
                packs[entry.Pack] = images.PackPath
                    ?? throw new DatasetException($"dataset.path: images are sent as packs, but {images.Warning}");

                // Users of a checkpoint ask for the cropping and the formats that were chosen for it.
                var chosen = request with { Crop = crop, Format = format, InputFormat = inputFormat };
                entries.TryAdd(PackKey.For(request), entry);
                entries.TryAdd(PackKey.For(chosen), entry);

                // Entries with the same identity have the same files, so one of them names the rows of all.
                var names = named.Add(entry.Sha256) ? ListFiles(images) : null;
                var bytes = JsonSerializer.SerializeToUtf8Bytes(names).Length;
                if (names is not null && bytes <= room)
                {
                    entries[PackKey.For(request)] = entry with { RowNames = names };
                    room -= bytes;
                }
            }
            catch (DatasetException e) when (e.IsWithoutTestImages) { }
        }

        return (JsonSerializer.SerializeToUtf8Bytes(entries), packs);
    }

    /// <summary>Returns the file names of a list's packs.</summary>
    /// <exception cref="InvalidDataException">The file is not such a list. The message completes a sentence about it.</exception>
    /// <exception cref="StoredFileException">The list is missing or damaged.</exception>
    public static IReadOnlyList<string> ListPacks(string list) =>
        [.. Read(list).Values.Select(entry => entry.Pack + Pack.Ending).Distinct()];

    /// <exception cref="DatasetException">The list or its pack is damaged, or the list has no pack for the request.</exception>
    internal static IImageSource Find(string list, DatasetRequest request)
    {
        try
        {
            var entries = Read(list);
            var entry = FindEntry(entries, request);
            var pack = OpenPack(Path.Combine(Path.GetDirectoryName(list)!, entry.Pack + Pack.Ending));
            var rows = pack.Index.Rows.Length;
            if (rows == 0 || pack.Index.Description.Kind != (request.Kind ?? default))
            {
                throw new InvalidDataException("lists a pack that is empty or for another task");
            }

            var named = entries.Values.FirstOrDefault(one => one.Sha256 == entry.Sha256 && one.RowNames?.Count == rows);
            var images = new PackedImages(request, pack.Index, pack, entry.ToFacts(pack.Index), source: null)
            {
                RowNames = named?.RowNames,
            };
            return new Source(images);
        }
        catch (StoredFileException e)
        {
            throw new DatasetException($"dataset.path: {e.Message}", e);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or InvalidDataException)
        {
            throw new DatasetException($"dataset.path: cannot use the upload {list}: {e.Message}", e);
        }
    }

    /// <summary>Returns the file of each sample. Null if they come from an upload without names.</summary>
    private static List<string>? ListFiles(PackedImages images) =>
        images.FindFile(0) is not null
            ? [.. Enumerable.Range(0, images.Index.Rows.Length).Select(number => images.FindFile(number)!)]
            : null;

    private static Entry FindEntry(Dictionary<string, Entry> entries, DatasetRequest request)
    {
        if (entries.TryGetValue(PackKey.For(request), out var entry))
        {
            return entry;
        }

        if (entries.ContainsKey(PackKey.For(request with { Split = Split.Train })))
        {
            throw new DatasetException("dataset.path: the folder that was sent has no validation images.")
            {
                IsWithoutTestImages = true,
            };
        }

        throw new DatasetException(
            "dataset.path: the images were sent for other values of dataset and model; add the new values to the sweep file, and run 'divco extend SWEEP FILE', which sends them."
        );
    }

    /// <summary>Opens a stored pack, and compares its index with its name. The index has the checksums that every read of a sample compares.</summary>
    private static Pack OpenPack(string path)
    {
        try
        {
            var pack = File.Exists(path) ? new Pack(path) : throw new StoredFileException(path, "is missing");
            return $"{pack.Index.Sha256}" == Path.GetFileNameWithoutExtension(path)
                ? pack
                : throw new StoredFileException(path, $"was replaced by the pack {pack.Index.Sha256}");
        }
        catch (InvalidDataException e)
        {
            throw new StoredFileException(path, e.Message);
        }
    }

    private static Dictionary<string, Entry> Read(string list)
    {
        using var file = StoredFile.OpenRead(list);
        if (file.Length > MaxBytes)
        {
            throw new InvalidDataException($"is not a list of packs: it has more than {MaxBytes} bytes");
        }

        var json = new byte[file.Length];
        file.ReadExactly(json);
        try
        {
            var entries = UntrustedJson.Parse<Dictionary<string, Entry>>(json, UntrustedJson.Strict);
            return entries.Values.All(entry => entry.HasHashes())
                ? entries
                : throw new InvalidDataException("an entry has a hash that is no SHA-256");
        }
        catch (InvalidDataException e)
        {
            throw new InvalidDataException($"is not a list of packs: {e.Message}", e);
        }
    }

    /// <summary>A pack, and what only the sender knows about it. Running sweeps have these names in their lists, so don't change them.</summary>
    /// <param name="Sha256">See <see cref="SourceFacts.Sha256"/>.</param>
    /// <param name="Skipped">See <see cref="FolderReport.Skipped"/>.</param>
    /// <param name="RowNames">The file of each sample. Null if another entry has them, or if they are too many.</param>
    private sealed record Entry(
        [property: JsonPropertyName("pack")] string Pack,
        [property: JsonPropertyName("sha256")] string Sha256,
        [property: JsonPropertyName("crop")] bool Crop,
        [property: JsonPropertyName("skipped")] IReadOnlyList<string> Skipped,
        [property: JsonPropertyName("row_names"), JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
            List<string>? RowNames = null
    )
    {
        public bool HasHashes() => UploadName.IsHash(Pack) && UploadName.IsHash(Sha256);

        public SourceFacts ToFacts(PackIndex index) =>
            new(Sha256, Witnesses: [])
            {
                Report = new(
                    [KeyValuePair.Create("the upload", index.Rows.Length)],
                    FolderReport.CountSizes(index.Rows.Select(row => row.Size)),
                    Converted: 0,
                    Crop,
                    Skipped
                ),
            };
    }

    private sealed class Source(PackedImages images) : IImageSource
    {
        public PackDescription Description => images.Index.Description;

        /// <summary>Changes when an upload replaces a damaged pack.</summary>
        public string ReadFingerprint() => $"{FileVersion.Of(images.PackPath!).Inode}";

        public PackedImages Open() => images;
    }
}
