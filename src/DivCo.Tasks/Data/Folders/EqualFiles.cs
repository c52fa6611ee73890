using DivCo.Tasks.Data.Packs;

namespace DivCo.Tasks.Data.Folders;

/// <summary>A search for images or pairs that two lists have in common. It only reads the files whose lengths occur in both.</summary>
internal static class EqualFiles
{
    /// <summary>Returns each position in <paramref name="others"/> whose content <paramref name="own"/> has too, with its first position there.</summary>
    public static IEnumerable<(int Other, int Own)> Find(IReadOnlyList<ImageFile> own, IReadOnlyList<ImageFile> others)
    {
        var byLength = Enumerable.Range(0, own.Count).ToLookup(number => CountBytes(own[number]));
        Dictionary<long, ILookup<string, int>> byContent = [];
        foreach (var (number, file) in others.Index())
        {
            var length = CountBytes(file);
            if (!byLength.Contains(length))
            {
                continue;
            }

            if (!byContent.TryGetValue(length, out var candidates))
            {
                byContent[length] = candidates = byLength[length].ToLookup(position => Hash(own[position]));
            }

            foreach (var twin in candidates[Hash(file)].Take(1))
            {
                yield return (number, twin);
            }
        }
    }

    private static long CountBytes(ImageFile file) => file.Paths.Sum(path => FileVersion.Of(path).Length);

    private static string Hash(ImageFile file) =>
        string.Concat(file.Paths.Select(path => Digest.Of(ImageScan.ReadBytes(path))));
}
