using DivCo.Images.Packs;

namespace DivCo.Images.Folders;

/// <summary>A search for images or pairs that two lists have in common. It only reads a whole file if its length and a sample of it occur in both.</summary>
internal static class EqualFiles
{
    private const int SampleBytes = 4096;

    /// <summary>Returns each position in <paramref name="others"/> whose content <paramref name="own"/> has too, with its first position there.</summary>
    public static IEnumerable<(int Other, int Own)> Find(IReadOnlyList<ImageFile> own, IReadOnlyList<ImageFile> others)
    {
        Func<string, string>[] keys = [path => $"{FileVersion.Of(path).Length}", HashSample, HashAll];
        List<(List<int> Own, List<int> Others)> groups =
        [
            ([.. Enumerable.Range(0, own.Count)], [.. Enumerable.Range(0, others.Count)]),
        ];
        foreach (var key in keys)
        {
            groups =
            [
                .. from alike in groups
                let ofOthers = alike.Others.ToLookup(number => Describe(others[number], key))
                from ofOwn in alike.Own.GroupBy(number => Describe(own[number], key))
                where ofOwn.Key is not null && ofOthers.Contains(ofOwn.Key)
                select (ofOwn.ToList(), ofOthers[ofOwn.Key].ToList()),
            ];
        }

        return groups.SelectMany(equal => equal.Others, (equal, other) => (other, equal.Own[0])).Order();
    }

    /// <summary>Returns the hash of an image's or a pair's content. Null if it can't be read.</summary>
    public static string? Hash(ImageFile file) => Describe(file, HashAll);

    /// <summary>Returns null for a file that can't be read. The scan of the images reports it.</summary>
    private static string? Describe(ImageFile file, Func<string, string> key)
    {
        try
        {
            return file.Paths.All(path => FileVersion.Of(path).IsFile)
                ? string.Join(' ', file.Paths.Select(key))
                : null;
        }
        catch (Exception e) when (e is IOException or InvalidDataException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    private static string HashSample(string path)
    {
        using var file = File.OpenHandle(path);
        Span<byte> sample = stackalloc byte[SampleBytes];
        var middle = Math.Max(0, (RandomAccess.GetLength(file) - SampleBytes) / 2);
        return $"{Digest.Of(sample[..RandomAccess.Read(file, sample, middle)])}";
    }

    private static string HashAll(string path) => $"{Digest.Of(ImageScan.ReadBytes(path))}";
}
