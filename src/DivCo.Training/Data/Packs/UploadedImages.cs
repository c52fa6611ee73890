using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Protocol;
using DivCo.Training.Data.Folders;

namespace DivCo.Training.Data.Packs;

/// <summary>
/// The images of a folder on another machine: a JSON file that lists a pack for each way in which a sweep reads them. The packs lie beside it. They
/// keep the folder's identity, so trials treat them as the folder itself.
/// </summary>
public static class UploadedImages
{
    public const string Ending = ".images",
        PackEnding = Pack.Ending;

    public const int MaxBytes = 64 << 20;

    private static readonly JsonSerializerOptions _keys = new()
    {
        DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingDefault,
        IgnoreReadOnlyProperties = true,
    };

    /// <summary>Returns a text that two machines get for a path only if they see the very same folder or file.</summary>
    public static string VersionOf(string path) => $"{FileVersion.Of(path)}";

    /// <summary>Prepares the training and test images of one folder.</summary>
    /// <returns>The list, and the paths of its packs by their hashes.</returns>
    /// <exception cref="DatasetException">The images can't be used, or the cache can't take their packs.</exception>
    public static (byte[] List, IReadOnlyDictionary<string, string> Packs) Prepare(IEnumerable<DatasetRequest> training)
    {
        SortedDictionary<string, Entry> entries = new(StringComparer.Ordinal);
        Dictionary<string, string> packs = [];
        foreach (var request in training.SelectMany(one => new[] { one, one with { Split = Split.Test } }))
        {
            try
            {
                var images = ImageFolder.Find(request).Open();
                var entry = new Entry($"{images.Index.Sha256}", images.Facts with { Witnesses = [] });
                packs[entry.Pack] = images.PackPath
                    ?? throw new DatasetException($"dataset.path: images are sent as packs, but {images.Warning}");

                // Users of a checkpoint ask for the cropping and the formats that were chosen for it.
                var (_, crop, format, inputFormat) = images.Preparation!;
                var chosen = request with { Crop = crop, Format = format, InputFormat = inputFormat };
                entries[KeyOf(request)] = entries[KeyOf(chosen)] = entry;
            }
            catch (DatasetException e) when (e.IsWithoutTestImages) { }
        }

        return (JsonSerializer.SerializeToUtf8Bytes(entries), packs);
    }

    /// <summary>Returns the file names of a list's packs.</summary>
    /// <exception cref="InvalidDataException">The file is not such a list. The message completes a sentence about it.</exception>
    public static IReadOnlyList<string> ListPacks(string list) =>
        [.. Read(list).Values.Select(entry => entry.Pack + Pack.Ending).Distinct()];

    /// <summary>Checks every byte of a pack, and returns its hash.</summary>
    /// <inheritdoc cref="PackIndex.Verify"/>
    public static string VerifyPack(Stream pack) => $"{PackIndex.Verify(pack).Sha256}";

    /// <exception cref="DatasetException">The list is damaged, or has no pack for the request.</exception>
    internal static IImageSource Find(string list, DatasetRequest request)
    {
        try
        {
            var entries = Read(list);
            var entry = entries.GetValueOrDefault(KeyOf(request));
            if (entry is null && entries.ContainsKey(KeyOf(request with { Split = Split.Train })))
            {
                throw new DatasetException("dataset.path: the folder that was sent has no test images.")
                {
                    IsWithoutTestImages = true,
                };
            }

            var pack = entry is not null
                ? new Pack(Path.Combine(Path.GetDirectoryName(list)!, entry.Pack + Pack.Ending))
                : throw new DatasetException(
                    "dataset.path: the images were sent for other values of dataset and model; add the new values to the sweep file, and run 'divco extend SWEEP FILE', which sends them."
                );
            return pack.Index.Rows.Length > 0 && pack.Index.Description.Kind == (request.Kind ?? default)
                ? new Source(new PackedImages(request, pack.Index, pack, entry.Facts, source: null))
                : throw new InvalidDataException("lists a pack that is empty or for another task");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or InvalidDataException)
        {
            throw new DatasetException($"dataset.path: cannot use the upload {list}: {e.Message}", e);
        }
    }

    /// <summary>Returns the settings that can change a pack. A new property of the request counts without a change here.</summary>
    private static string KeyOf(DatasetRequest request) =>
        JsonSerializer.Serialize(request with { Path = null, DataRoot = null, Cache = null, Flip = false }, _keys);

    private static Dictionary<string, Entry> Read(string list)
    {
        try
        {
            using var file = File.OpenRead(list);
            var entries =
                file.Length <= MaxBytes
                    ? JsonSerializer.Deserialize<Dictionary<string, Entry>>(file, JsonSerializerOptions.Strict)
                    : null;
            return
                entries?.Values.All(one => UploadName.IsHash(one?.Pack ?? "") && UploadName.IsHash(one!.Facts.Sha256))
                == true
                ? entries
                : throw new JsonException("it's too large, or lacks a SHA-256");
        }
        catch (JsonException e)
        {
            throw new InvalidDataException($"is not a list of packs: {e.Message}", e);
        }
    }

    private sealed record Entry(string Pack, SourceFacts Facts);

    private sealed class Source(PackedImages images) : IImageSource
    {
        public PackDescription Description => images.Index.Description;

        public string Fingerprint => $"{FileVersion.Of(images.PackPath!).Inode}";

        public PackedImages Open() => images;
    }
}
